import FoundationEssentials
import Sys

/// Why a server's body could not be decoded.
enum JSONError: Error {
  case nestedTooDeep
  /// The body is not JSON, or has an invalid value, such as a number that is too long.
  case invalid
  /// The body is JSON, but does not have the expected structure.
  case unexpected
}

/// Decodes untrusted JSON. Code in this module must not call Foundation's decoder directly, because
/// some bodies would crash that decoder or keep it busy for minutes.
///
/// Non-ASCII characters in strings become `?`. The exception is ordinary letters (`isPlainLetter`)
/// in a string of up to `nameBytesMax` bytes.
func decodeJSON<Value: Decodable>(_ body: [UInt8]) throws(JSONError) -> Value {
  let body = try JSONLimits.check(body)
  do {
    return try JSONDecoder().decode(Value.self, from: Data(body))
  } catch DecodingError.dataCorrupted {
    throw .invalid
  } catch {
    throw .unexpected
  }
}

enum JSONLimits {
  /// The deepest nesting that is accepted. Consul's responses have a depth of 6.
  static let nestingMax = 32
  /// The longest number that is accepted. Consul's longest has 20 digits.
  static let numberBytesMax = 64
  /// The longest string that may keep non-ASCII letters. Longer strings are reduced to ASCII, which
  /// Swift compares and hashes without Unicode normalisation.
  static let nameBytesMax = 256

  /// Rejects what Foundation's decoder cannot handle: deep nesting, and numbers of hundreds of
  /// digits. It also rejects null bytes, which indicate UTF-16, because a UTF-16 body could evade
  /// those two checks. JSON in UTF-8 has no null bytes (RFC 8259 §7).
  ///
  /// - Returns: the body with non-ASCII characters replaced, as `decodeJSON` describes. Swift can
  ///   take minutes to compare strings with thousands of combining marks.
  fileprivate static func check(_ body: [UInt8]) throws(JSONError) -> [UInt8] {
    guard !body.contains(0) else { throw .invalid }
    var result: [UInt8] = []
    result.reserveCapacity(body.count)
    var depth = 0
    // The bytes of the number or word that is being read.
    var length = 0
    var rest = body[...]
    while let byte = rest.popFirst() {
      result.append(byte)
      switch byte {
      case UInt8(ascii: "\""): try copyString(from: &rest, to: &result)
      case UInt8(ascii: "["), UInt8(ascii: "{"):
        depth += 1
        if depth > nestingMax { throw .nestedTooDeep }
      case UInt8(ascii: "]"), UInt8(ascii: "}"): depth -= 1
      case UInt8(ascii: ","), UInt8(ascii: ":"), 0x09, 0x0A, 0x0D, 0x20: break
      default:
        length += 1
        if length > numberBytesMax { throw .invalid }
        continue
      }
      length = 0
    }
    return result
  }

  /// Moves a string's content and closing quote from `rest` to `result`.
  private static func copyString(
    from rest: inout ArraySlice<UInt8>, to result: inout [UInt8]
  ) throws(JSONError) {
    var end = rest.startIndex
    while end < rest.endIndex, rest[end] != UInt8(ascii: "\"") {
      end += rest[end] == UInt8(ascii: "\\") ? 2 : 1
    }
    guard end < rest.endIndex else { throw .invalid }
    var text = rest[..<end]
    rest = rest[(end + 1)...]
    let isName = text.count <= nameBytesMax
    while true {
      let plain = text.prefix { $0 < 0x80 && $0 != UInt8(ascii: "\\") }
      result += plain
      text = text[plain.endIndex...]
      guard let first = text.first else { break }
      // Assume a two-byte escape such as `\n`. The branches below handle `\uXXXX` and non-ASCII
      // characters.
      var character = text.prefix(2)
      var codePoint = UInt32(first)
      if text.starts(with: "\\u".utf8) {
        character = text.prefix(6)
        let digits = String(decoding: character.dropFirst(2), as: UTF8.self)
        guard character.count == 6, let value = UInt32(digits, radix: 16) else { throw .invalid }
        codePoint = value
      } else if first >= 0x80 {
        let continuation = text.dropFirst().prefix(3).prefix { $0 & 0xC0 == 0x80 }
        character = text.prefix(1 + continuation.count)
        let scalars = String(validating: character, as: UTF8.self)?.unicodeScalars
        codePoint = scalars?.first?.value ?? 0xFFFD
      }
      let isKept = codePoint < 0x80 || isName && isPlainLetter(codePoint)
      if isKept { result += character } else { result.append(UInt8(ascii: "?")) }
      text.removeFirst(character.count)
    }
    result.append(UInt8(ascii: "\""))
  }
}
