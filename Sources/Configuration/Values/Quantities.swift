import Sys

/// A whole number from `least` to `most`. A `most` of 0 means no upper bound.
struct Count<let least: Int, let most: Int>: OptionValue {
  static var valueName: String { "number" }
  static var expected: String { "a number \(bounds(least, most))" }
  let value: Int
  var defaultValueDescription: String { "\(value)" }
}

extension Count {
  init?(argument: String) {
    guard let value = integer(argument), value >= least, most == 0 || value <= most else {
      return nil
    }
    self.value = value
  }
}

/// A number of bytes, bounded like `Count`. `k` is 1024 as in nginx; `kB` is 1000 and `KiB` is 1024
/// as in Vault.
struct ByteSize<let least: Int, let most: Int>: OptionValue {
  static var valueName: String { "size" }
  static var expected: String { "a size such as 4096 or 20k, in bytes \(bounds(least, most))" }
  let value: Int
  var defaultValueDescription: String { "\(value)" }
}

extension ByteSize {
  init?(argument: String) {
    let units: [Substring: Double] = [
      "b": 1, "k": 0x1p10, "kib": 0x1p10, "kb": 1e3, "m": 0x1p20, "mib": 0x1p20, "mb": 1e6,
      "g": 0x1p30, "gib": 0x1p30, "gb": 1e9,
    ]
    let bytes =
      UInt64(argument).map { Int(clamping: $0) } ?? integer(argument)
      ?? sum(argument, units: units).flatMap { Int(exactly: $0.rounded()) }
    guard let bytes, bytes >= least, most == 0 || bytes <= most else { return nil }
    value = bytes
  }
}

/// A duration from `leastMilliseconds` to a day: bare seconds, or Go's syntax as in `1m30s`.
struct TimeSpan<let leastMilliseconds: Int>: OptionValue {
  static var valueName: String { "duration" }
  static var expected: String {
    "a duration such as 30, 500ms or 1m30s, from \(leastMilliseconds)ms to 24h"
  }
  let value: Duration
  var timeout: Timeout { Timeout(value) }
  var defaultValueDescription: String {
    let milliseconds = value.wholeNanoseconds / 1_000_000
    return milliseconds % 1000 == 0 ? "\(milliseconds / 1000)s" : "\(milliseconds)ms"
  }
}

extension TimeSpan {
  init(seconds: Int) { value = .seconds(seconds) }

  init(_ timeout: Timeout) { value = .nanoseconds(timeout.nanoseconds) }

  init?(argument: String) {
    let units: [Substring: Double] = [
      "ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86_400,
    ]
    guard let seconds = Double(argument) ?? sum(argument, units: units),
      (Double(leastMilliseconds) / 1000...86_400).contains(seconds)
    else { return nil }
    // Round a positive value up to at least 1 ms, because zero often means "off" or "no limit".
    value = .milliseconds(max(seconds > 0 ? 1 : 0, Int64((seconds * 1000).rounded())))
  }
}

/// A duration that cannot be zero.
typealias TimeLimit = TimeSpan<50>
/// A duration that can be zero.
typealias Delay = TimeSpan<0>

/// Parses an integer, also in Go's exponent form, `1.048576e+06`, in which Helm prints numbers from
/// a million up.
private func integer(_ text: String) -> Int? {
  Int(text)
    ?? (text.utf8.contains(UInt8(ascii: "+")) ? Double(text).flatMap { Int(exactly: $0) } : nil)
}

private func bounds(_ least: Int, _ most: Int) -> String {
  most == 0 ? "from \(least) up" : "from \(least) to \(most)"
}

/// Adds up numbers that each have a unit; nil if `text` is anything else.
private func sum(_ text: String, units: [Substring: Double]) -> Double? {
  var rest = text.lowercased()[...]
  var total = 0.0
  repeat {
    let digits = rest.prefix { $0.isNumber || $0 == "." }
    let unit = rest[digits.endIndex...].drop { $0 == " " }.prefix(while: \.isLetter)
    guard let number = Double(digits), let factor = units[unit] else { return nil }
    total += number * factor
    rest = rest[unit.endIndex...].drop { $0 == " " }
  } while !rest.isEmpty
  return total
}
