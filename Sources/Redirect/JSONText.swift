/// Writes a JSON object member by member (RFC 8259).
package struct JSONText {
  /// The text so far.
  package private(set) var bytes: [UInt8] = []
  private var isFirst = true

  /// An empty text.
  package init() {}

  /// Opens an object (`{`) or an array (`[`). Within an object it is the value of `key`.
  package mutating func open(_ bracket: Unicode.Scalar, key: String? = nil) {
    separate(key)
    bytes.append(UInt8(ascii: bracket))
    isFirst = true
  }

  /// Closes what was opened last.
  package mutating func close(_ bracket: Unicode.Scalar) {
    bytes.append(UInt8(ascii: bracket))
    isFirst = false
  }

  /// Writes a string, or null.
  package mutating func member(_ key: String, _ value: String?) {
    separate(key)
    guard let value else { return bytes.append(contentsOf: "null".utf8) }
    quote(value)
  }

  /// Writes true or false.
  package mutating func member(_ key: String, _ value: Bool) {
    separate(key)
    bytes.append(contentsOf: (value ? "true" : "false").utf8)
  }

  /// Writes a number with one decimal.
  package mutating func member(_ key: String, rate value: Double) {
    separate(key)
    bytes.append(contentsOf: "\((value * 10).rounded() / 10)".utf8)
  }

  /// Writes a whole number, or null.
  package mutating func member(_ key: String, _ value: Int64?) {
    separate(key)
    bytes.append(contentsOf: (value.map { "\($0)" } ?? "null").utf8)
  }

  private mutating func separate(_ key: String?) {
    if !isFirst { bytes.append(UInt8(ascii: ",")) }
    isFirst = false
    guard let key else { return }
    quote(key)
    bytes.append(UInt8(ascii: ":"))
  }

  private mutating func quote(_ text: String) {
    let hexadecimal = Array("0123456789abcdef".utf8)
    bytes.append(UInt8(ascii: "\""))
    for byte in text.utf8 {
      switch byte {
      case UInt8(ascii: "\""), UInt8(ascii: "\\"):
        bytes.append(UInt8(ascii: "\\"))
        bytes.append(byte)
      case 0..<0x20, 0x7f:
        bytes.append(contentsOf: "\\u00".utf8)
        bytes.append(hexadecimal[Int(byte >> 4)])
        bytes.append(hexadecimal[Int(byte & 15)])
      default:
        bytes.append(byte)
      }
    }
    bytes.append(UInt8(ascii: "\""))
  }
}
