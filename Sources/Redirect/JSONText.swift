import Sys

/// Writes a JSON object key by key (RFC 8259). Unlike `JSONEncoder`, it keeps the order of the
/// keys, and writes nil as null.
package struct JSONText {
  package private(set) var bytes: [UInt8] = []
  private var isFirst = true

  package init(_ members: (inout JSONText) -> Void) { object(nil, members) }

  /// - Parameter key: nil for an element of an array.
  package mutating func object(_ key: String?, _ members: (inout JSONText) -> Void) {
    nest(key, between: "{", "}", members)
  }

  /// Writes an array with one object for each item.
  package mutating func list<Item>(
    _ key: String, _ items: [Item], _ members: (inout JSONText, Item) -> Void
  ) {
    nest(key, between: "[", "]") { json in
      for item in items { json.object(nil) { members(&$0, item) } }
    }
  }

  package mutating func member(_ key: String, _ value: String?) {
    guard let value else { return member(key, literal: "null") }
    separate(key)
    quote(value)
  }

  package mutating func member(_ key: String, _ value: Bool) { member(key, literal: "\(value)") }

  package mutating func member(_ key: String, _ value: (some BinaryInteger)?) {
    member(key, literal: value?.description ?? "null")
  }

  /// Rounds to one decimal.
  package mutating func member(_ key: String, rate value: Double) {
    member(key, literal: "\((value * 10).rounded() / 10)")
  }

  private mutating func member(_ key: String, literal: String) {
    separate(key)
    bytes.append(contentsOf: literal.utf8)
  }

  private mutating func nest(
    _ key: String?, between open: Unicode.Scalar, _ close: Unicode.Scalar,
    _ content: (inout JSONText) -> Void
  ) {
    separate(key)
    bytes.append(UInt8(ascii: open))
    isFirst = true
    content(&self)
    bytes.append(UInt8(ascii: close))
    isFirst = false
  }

  private mutating func separate(_ key: String?) {
    if !isFirst { bytes.append(UInt8(ascii: ",")) }
    isFirst = false
    guard let key else { return }
    quote(key)
    bytes.append(UInt8(ascii: ":"))
  }

  private mutating func quote(_ text: String) {
    bytes.append(UInt8(ascii: "\""))
    for byte in text.utf8 {
      switch byte {
      case UInt8(ascii: "\""), UInt8(ascii: "\\"):
        bytes.append(UInt8(ascii: "\\"))
        bytes.append(byte)
      case 0..<0x20, 0x7f:
        bytes += "\\u00\(hexadecimal([byte]))".utf8
      default:
        bytes.append(byte)
      }
    }
    bytes.append(UInt8(ascii: "\""))
  }
}
