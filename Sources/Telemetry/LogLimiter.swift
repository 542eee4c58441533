package import Sys

/// Limits log lines that peers can cause, and counts the lines that it suppressed.
package struct LogLimiter: Sendable {
  private var bucket: TokenBucket
  private var suppressed = 0

  /// Permits `burst` lines at once, and then one per `interval`.
  package init(burst: Int = 1, interval: Duration = .seconds(10)) {
    bucket = TokenBucket(capacity: burst, refill: interval)
  }

  /// Returns the number of lines suppressed since the last one, or nil if no line may be written
  /// now.
  package mutating func permit(_ now: MonotonicTime) -> Int? {
    let hasToken = bucket.take(now: now) == nil
    guard hasToken else {
      suppressed += 1
      return nil
    }
    return exchange(&suppressed, with: 0)
  }
}
