package import Logging
import Sys

/// One line of the log: key-value pairs, as logfmt or as a JSON object. A line never exceeds its
/// limit: a value that is too long is truncated and ends in `...`, and a pair that does not fit is
/// omitted.
///
/// No peer can forge a line. Control characters are escaped, and so are Unicode characters that
/// hide text or change its direction. In logfmt, a value is quoted unless it is printable ASCII
/// without spaces, quotes, `=` and `\`.
package struct LogLine {
  package enum Format: String, CaseIterable, Sendable {
    case logfmt
    case json
  }

  /// The default limit on a line's size. With its timestamp and newline, such a line is still an
  /// atomic write to a pipe (PIPE_BUF, 4,096 bytes, pipe(7)).
  package static let bytesMax = 4096 - 64

  /// The keys whose values are always integers. In JSON these are unquoted.
  package static let numbers: Set<String> = [
    "abandoned", "bytes_each", "bytes_to_client", "bytes_to_node", "clients_lost", "conn",
    "connections", "dur_us", "gap_ms", "held", "left_out", "lines", "longest_wait_ms", "pid",
    "refused", "requests", "status", "suppressed", "workers",
  ]

  /// `LogWriter` derives the journal priority from this level.
  package let level: Logging.Logger.Level
  /// The line so far, without its time and newline, and in JSON without its braces.
  package private(set) var bytes: [UInt8] = []
  let format: Format
  private let bytesMax: Int

  /// - Parameter bytesMax: the line's size limit. A line above the default limit may be interleaved
  ///   with the output of other processes that write to the same pipe.
  package init(
    _ format: Format, level: Logging.Logger.Level, _ event: Event, message: String,
    bytesMax: Int = Self.bytesMax
  ) {
    self.format = format
    self.level = level
    self.bytesMax = bytesMax
    bytes.reserveCapacity(256)
    append("level", level.rawValue)
    append("event", event.rawValue)
    append("msg", message)
  }

  /// Adds a pair. The key is not escaped, so it must never come from a peer.
  ///
  /// - Parameter clip: the most bytes of the escaped value to show.
  package mutating func append(_ key: String, _ value: String, clip: Int = .max) {
    // The 9 bytes are for three dots, and in JSON for a comma, a colon and four quotes.
    let capacity = min(clip, bytesMax - bytes.count - key.utf8.count - 9)
    if capacity < min(value.utf8.count, 8) { return }
    begin(key)
    let fits = value.utf8.count <= capacity
    if fits, needsNoQuotes(value, key) { return bytes.append(contentsOf: value.utf8) }
    bytes.append(UInt8(ascii: "\""))
    if fits, value.utf8.allSatisfy(Self.isVerbatim) {
      bytes.append(contentsOf: value.utf8)
    } else {
      appendEscaped(value, capacity: capacity)
    }
    bytes.append(UInt8(ascii: "\""))
  }

  private mutating func begin(_ key: String) {
    let isFirst = bytes.isEmpty
    switch format {
    case .logfmt:
      if !isFirst { bytes.append(UInt8(ascii: " ")) }
      bytes.append(contentsOf: key.utf8)
      bytes.append(UInt8(ascii: "="))
    case .json:
      bytes.append(contentsOf: (isFirst ? "\"" : ",\"").utf8)
      bytes.append(contentsOf: key.utf8)
      bytes.append(contentsOf: "\":".utf8)
    }
  }

  private func needsNoQuotes(_ value: String, _ key: String) -> Bool {
    let value = value.utf8
    if value.isEmpty { return false }
    switch format {
    case .logfmt:
      return value.allSatisfy { Self.isVerbatim($0) && $0 != 0x20 && $0 != UInt8(ascii: "=") }
    case .json:
      guard Self.numbers.contains(key) else { return false }
      // JSON has no number with a leading zero.
      let hasLeadingZero = value.count > 1 && value.first == UInt8(ascii: "0")
      return !hasLeadingZero && value.allSatisfy { (0x30...0x39).contains($0) }
    }
  }

  /// Whether a byte needs no escaping between quotes, in both formats.
  private static func isVerbatim(_ byte: UInt8) -> Bool {
    (0x20...0x7E).contains(byte) && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
  }

  // MARK: Escapes

  private mutating func appendEscaped(_ value: String, capacity: Int) {
    let start = bytes.count
    for scalar in value.unicodeScalars {
      let before = bytes.count
      appendEscaped(scalar)
      if bytes.count - start > capacity {
        bytes.removeLast(bytes.count - before)
        return bytes.append(contentsOf: "...".utf8)
      }
    }
  }

  private mutating func appendEscaped(_ scalar: Unicode.Scalar) {
    if scalar == "\"" || scalar == "\\" {
      bytes.append(UInt8(ascii: "\\"))
      bytes.append(UInt8(ascii: scalar))
    } else if !Self.isHidden(scalar) {
      bytes.append(contentsOf: UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter)
    } else {
      // A character above U+FFFF is escaped as a surrogate pair (RFC 8259 §7), which logfmt parsers
      // accept too.
      for unit in String(scalar).utf16 {
        bytes += "\\u\(hexadecimal([UInt8(unit >> 8), UInt8(unit & 255)]))".utf8
      }
    }
  }

  /// Whether a character ends a line, or can hide the text around it or change how it looks.
  private static func isHidden(_ scalar: Unicode.Scalar) -> Bool {
    if scalar.isASCII { return !(0x20...0x7E).contains(scalar.value) }
    return switch scalar.properties.generalCategory {
    case .control, .format, .lineSeparator, .paragraphSeparator, .privateUse, .unassigned: true
    default: false
    }
  }
}
