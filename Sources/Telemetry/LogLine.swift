package import Logging

/// One line of the log: pairs of keys and values, as logfmt or as a JSON object. A line never
/// exceeds its limit: a value that is too long is cut and ends in `...`, and a pair that has no
/// room is left out.
///
/// No peer can forge a line. Control characters are escaped, and so are Unicode characters that
/// hide text or change its direction. In logfmt, a value is quoted unless it is printable ASCII
/// without spaces, quotes, `=` and `\`.
package struct LogLine {
  /// How a line is written.
  package enum Format: String, CaseIterable, Sendable {
    /// `key=value` pairs, separated by spaces.
    case logfmt
    /// A JSON object (RFC 8259).
    case json
  }

  /// The most bytes in a line, unless it has a limit of its own. With its time and newline it still
  /// fits into the 4,096 bytes that a pipe takes in one piece (PIPE_BUF, pipe(7)).
  package static let bytesMax = 4096 - 64

  /// The keys whose values are whole numbers in each line. In JSON these have no quotes.
  package static let numbers: Set<String> = [
    "bytes_each", "bytes_to_client", "bytes_to_node", "clients_lost", "conn", "connections",
    "dur_us", "left_out", "lines", "pid",
    "requests", "status", "suppressed", "workers",
  ]

  /// The level, from which `LogWriter` makes the journal's priority.
  package let level: Logging.Logger.Level
  /// The line so far, without its time and newline, and in JSON without its braces.
  package private(set) var bytes: [UInt8] = []
  let format: Format
  private let bytesMax: Int

  /// Starts a line with its level, event and message.
  ///
  /// - Parameter bytesMax: the most bytes in the line. Above the default, a line may be torn where
  ///   other processes write to the same pipe.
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
    // Room for three dots, and in JSON for a comma, a colon and four quotes.
    let room = min(clip, bytesMax - bytes.count - key.utf8.count - 9)
    if room < min(value.utf8.count, 8) { return }
    begin(key)
    let fits = value.utf8.count <= room
    if fits, isBare(value, key) { return bytes.append(contentsOf: value.utf8) }
    bytes.append(UInt8(ascii: "\""))
    if fits, value.utf8.allSatisfy(Self.isClear) {
      bytes.append(contentsOf: value.utf8)
    } else {
      appendEscaped(value, room: room)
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

  /// Whether the value needs no quotes.
  private func isBare(_ value: String, _ key: String) -> Bool {
    let value = value.utf8
    return switch format {
    case .logfmt:
      !value.isEmpty
        && value.allSatisfy { Self.isClear($0) && $0 != 0x20 && $0 != UInt8(ascii: "=") }
    case .json:
      // JSON has no number with a leading zero.
      Self.numbers.contains(key) && value.allSatisfy { (0x30...0x39).contains($0) }
        && (value.count == 1 || value.first.map { $0 != 0x30 } == true)
    }
  }

  /// Whether a byte means itself between quotes, in both formats.
  private static func isClear(_ byte: UInt8) -> Bool {
    (0x20...0x7E).contains(byte) && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
  }

  // MARK: Escapes

  private mutating func appendEscaped(_ value: String, room: Int) {
    let start = bytes.count
    for scalar in value.unicodeScalars {
      let before = bytes.count
      appendEscaped(scalar)
      if bytes.count - start > room {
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
      // Above U+FFFF, these are two surrogates (RFC 8259 §7). Readers of logfmt know them, too.
      for unit in String(scalar).utf16 {
        bytes.append(contentsOf: "\\u".utf8)
        appendDigits(UInt8(unit >> 8))
        appendDigits(UInt8(unit & 255))
      }
    }
  }

  private mutating func appendDigits(_ byte: UInt8) {
    let digits = Array("0123456789abcdef".utf8)
    bytes.append(digits[Int(byte >> 4)])
    bytes.append(digits[Int(byte & 15)])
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
