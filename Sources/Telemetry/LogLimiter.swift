package import Sys

/// Permits one log line in 10 s, and counts the lines that it suppressed.
package struct LogLimiter: Sendable {
  private static let interval: Duration = .seconds(10)

  private var next: MonotonicTime?
  private var suppressed = 0

  package init() {}

  /// Returns the number of lines suppressed since the last one, or nil if no line may be written
  /// now.
  package mutating func permit(_ now: MonotonicTime) -> Int? {
    if let next, now < next {
      suppressed += 1
      return nil
    }
    defer { suppressed = 0 }
    next = now + Self.interval
    return suppressed
  }
}
