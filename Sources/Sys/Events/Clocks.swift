import Glibc

/// A time on CLOCK_MONOTONIC, in nanoseconds. It never goes back, and is unrelated to the date.
package struct MonotonicTime: Comparable, Hashable, Sendable {
  package var nanoseconds: Int64

  package init(nanoseconds: Int64) {
    self.nanoseconds = nanoseconds
  }

  package static let zero = MonotonicTime(nanoseconds: 0)

  package static func now() -> MonotonicTime {
    MonotonicTime(nanoseconds: nanosecondsNow(CLOCK_MONOTONIC))
  }

  @inline(__always)
  package static func < (left: MonotonicTime, right: MonotonicTime) -> Bool {
    left.nanoseconds < right.nanoseconds
  }

  /// Defined here for speed: other modules would call `Comparable`'s default through the runtime.
  package static func >= (left: MonotonicTime, right: MonotonicTime) -> Bool { !(left < right) }

  package static func + (time: MonotonicTime, duration: Duration) -> MonotonicTime {
    MonotonicTime(nanoseconds: time.nanoseconds + duration.wholeNanoseconds)
  }

  @inline(__always)
  package static func + (time: MonotonicTime, timeout: Timeout) -> MonotonicTime {
    MonotonicTime(nanoseconds: time.nanoseconds + timeout.nanoseconds)
  }

  package static func - (time: MonotonicTime, duration: Duration) -> MonotonicTime {
    MonotonicTime(nanoseconds: time.nanoseconds - duration.wholeNanoseconds)
  }

  package static func - (later: MonotonicTime, earlier: MonotonicTime) -> Duration {
    Duration(attoseconds: Int128(later.nanoseconds - earlier.nanoseconds) &* 1_000_000_000)
  }
}

/// A duration in whole nanoseconds, for deadlines that change with every request: `Duration` is
/// slower, because it calculates with 128 bits.
package struct Timeout: Comparable, Hashable, Sendable {
  package let nanoseconds: Int64

  /// - Parameter duration: at most 292 years.
  package init(_ duration: Duration) {
    nanoseconds = duration.wholeNanoseconds
  }

  /// - Parameter seconds: at most 292 years.
  package init(seconds: Int64) {
    self.init(.seconds(seconds))
  }

  package static let zero = Timeout(.zero)

  /// Defined here for speed: other modules would call `Comparable`'s default through the runtime.
  package static func > (left: Timeout, right: Timeout) -> Bool { right < left }

  @inline(__always)
  package static func < (left: Timeout, right: Timeout) -> Bool {
    left.nanoseconds < right.nanoseconds
  }
}

extension Duration {
  /// The duration must be at most 292 years, or the result overflows.
  package var wholeNanoseconds: Int64 {
    // Up to 9 seconds, the attoseconds fit in 64 bits, which avoids a 128-bit division.
    if let short = Int64(exactly: attoseconds) { return short / 1_000_000_000 }
    return Int64(attoseconds / 1_000_000_000)
  }

  /// Rounded towards zero; at most 292 years.
  package var wholeMilliseconds: Int { Int(wholeNanoseconds / 1_000_000) }

  package var decimalSeconds: Double {
    Double(wholeNanoseconds) / 1_000_000_000
  }
}

/// The date and time of day, for logs, people and certificates. This clock can be set back, so
/// durations are measured with `MonotonicTime`.
package enum WallClock {
  /// Unix time.
  package static func now() -> Int64 {
    nanosecondsNow(CLOCK_REALTIME) / 1_000_000_000
  }

  /// The current time with milliseconds, for the log: `2026-11-22T09:30:00.125Z`.
  package static func preciseText() -> String {
    let milliseconds = nanosecondsNow(CLOCK_REALTIME) / 1_000_000
    let fraction = "\(milliseconds % 1000 + 1000)".dropFirst()
    return "\(text(milliseconds / 1000).dropLast()).\(fraction)Z"
  }

  /// A time in the format of RFC 3339, in UTC: `2026-11-22T09:30:00Z`.
  ///
  /// - Parameter seconds: Unix time.
  package static func text(_ seconds: Int64) -> String {
    text(seconds, format: "%Y-%m-%dT%H:%M:%SZ")
  }

  /// A time in the format of RFC 9110 §5.6.7: `Sun, 06 Nov 1994 08:49:37 GMT`. The names are
  /// English, because the program never calls setlocale(3).
  ///
  /// - Parameter seconds: Unix time.
  package static func httpText(_ seconds: Int64) -> String {
    text(seconds, format: "%a, %d %b %Y %H:%M:%S GMT")
  }

  private static func text(_ seconds: Int64, format: String) -> String {
    var time = time_t(seconds)
    // gmtime_r fills `parts`, and fails only for years that do not fit into an int. strftime writes
    // at most as much as the array holds, and returns how much that was.
    var parts = unsafe tm()
    guard unsafe gmtime_r(&time, &parts) != nil else { return "\(seconds)" }
    var text = [CChar](repeating: 0, count: 64)
    let count = unsafe strftime(&text, text.count, format, &parts)
    return String(decoding: text.prefix(count).map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
  }
}

/// The same point in time on both clocks: the monotonic one for durations, the other for dates.
package struct Moment: Equatable, Sendable {
  package let monotonic: MonotonicTime
  /// Unix time.
  package let epochSeconds: Int64

  package init(monotonic: MonotonicTime, epochSeconds: Int64) {
    self.monotonic = monotonic
    self.epochSeconds = epochSeconds
  }
}

/// Reads the clocks. Tests replace it with a fake.
package struct TimeSource: Sendable {
  /// Any thread may call `now` and `monotonic`.
  package let now: @Sendable () -> Moment
  package let monotonic: @Sendable () -> MonotonicTime

  package init(now: @escaping @Sendable () -> Moment) {
    self.now = now
    monotonic = { now().monotonic }
  }

  private init() {
    now = { Moment(monotonic: .now(), epochSeconds: WallClock.now()) }
    monotonic = { .now() }
  }

  package static let system = TimeSource()
}

func nanosecondsNow(_ clock: clockid_t) -> Int64 {
  var time = timespec()
  // This cannot fail: the pointer is valid, and every Linux has the clocks that are used here.
  _ = unsafe clock_gettime(clock, &time)
  return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
}
