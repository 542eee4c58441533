/// Allows a burst, and then one action per `refill`.
package struct TokenBucket: Sendable {
  private let capacity: Int
  private let refill: Duration
  /// When the bucket will be full again; in the past if it is full now.
  private var fullAt = MonotonicTime.zero

  package init(capacity: Int, refill: Duration) {
    self.capacity = capacity
    self.refill = refill
  }

  /// - Returns: nil if a token was taken, else when there will be one.
  package mutating func take(now: MonotonicTime) -> MonotonicTime? {
    let next = max(fullAt, now) + refill
    let allowedAt = next - refill * capacity
    guard allowedAt <= now else { return allowedAt }
    fullAt = next
    return nil
  }
}
