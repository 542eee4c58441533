import FoundationEssentials
import Glibc
import Telemetry
import Testing

/// JSON lines, checked by Foundation's parser.
struct JSONLineTests {
  /// The pairs of a line, all of which must be strings.
  private static func parse(_ line: LogLine) throws -> [String: String] {
    let text = Array("{".utf8) + line.bytes + Array("}".utf8)
    #expect(line.bytes.count <= LogLine.bytesMax)
    #expect(!text.contains { $0 < 0x20 || $0 == 0x7F })
    // Repairing the text would change it if it were not valid UTF-8.
    #expect(Array(String(decoding: text, as: UTF8.self).utf8) == text)
    return try JSONDecoder().decode([String: String].self, from: Data(text))
  }

  /// A generator whose numbers depend on its seed alone (splitmix64).
  private struct Seeded: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
      state &+= 0x9E37_79B9_7F4A_7C15
      var mixed = state
      mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
      mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
      return mixed ^ (mixed >> 31)
    }
  }

  /// Bytes as a peer may send them: any, mostly ASCII, or the parts of escapes and of UTF-8.
  private static func bytes(_ random: inout Seeded) -> [UInt8] {
    let ends: [UInt8] = [0x80, 0xBF, 0xC2, 0xE2, 0x80, 0xAE, 0xF0, 0xFF]
    let parts = Array("\"\\/u0{}:,\n\u{7F}".utf8) + ends
    let count = Int.random(in: 0...(Bool.random(using: &random) ? 16 : 700), using: &random)
    let kind = Int.random(in: 0..<3, using: &random)
    return (0..<count).map { _ in
      switch kind {
      case 0: UInt8.random(in: 0...255, using: &random)
      case 1: UInt8.random(in: 0x1E...0x80, using: &random)
      default: parts.randomElement(using: &random) ?? 0
      }
    }
  }

  @Test func arbitraryBytesRoundTrip() throws {
    var random = Seeded(state: 16)
    for _ in 0..<2000 {
      let values = (0..<3).map { _ in String(decoding: Self.bytes(&random), as: UTF8.self) }
      var line = LogLine(.json, level: .info, .access, message: values[0])
      line.append("a", values[1])
      line.append("b", values[2])
      let parsed = try Self.parse(line)
      let isRight = zip(["msg", "a", "b"], values).allSatisfy { key, value in
        // Half of the values are so long that some do not fit.
        guard let read = parsed[key] else { return key != "msg" }
        return Array(read.utf8) == Array(value.utf8)
          || read.hasSuffix("...") && value.utf8.starts(with: read.utf8.dropLast(3))
      }
      #expect(isRight, "\(values) became \(parsed)")
    }
  }

  @Test(arguments: [
    ("plain", "plain"), ("", ""), ("a\"b\\c", "a\\\"b\\\\c"),
    ("a\nb\u{1B}[31m", "a\\u000ab\\u001b[31m"),
    ("é", "é"), ("a\u{202E}b", "a\\u202eb"), ("\u{E0001}", "\\udb40\\udc01"),
  ])
  func hiddenCharactersAreEscaped(value: String, written: String) {
    var line = LogLine(.json, level: .info, .access, message: "m")
    line.append("v", value)
    #expect(
      String(decoding: line.bytes, as: UTF8.self)
        == "\"level\":\"info\",\"event\":\"access\",\"msg\":\"m\",\"v\":\"\(written)\"")
  }

  @Test(arguments: [
    ("conn", "18446744073709551615", "18446744073709551615"), ("conn", "0", "0"),
    ("conn", "007", "\"007\""), ("conn", "", "\"\""), ("conn", "-", "\"-\""),
    ("conn", "٣", "\"٣\""), ("serial", "12", "\"12\""),
  ])
  func aNumberHasNoQuotes(key: String, value: String, written: String) {
    var line = LogLine(.json, level: .info, .access, message: "m")
    line.append(key, value)
    #expect(String(decoding: line.bytes, as: UTF8.self).hasSuffix(",\"\(key)\":\(written)"))
  }

  @Test func aLongValueIsTruncatedBetweenCharacters() throws {
    for piece in ["x", "\u{1}", "é", "\"", "\u{E0001}", "😀"] {
      var line = LogLine(.json, level: .info, .access, message: "m")
      line.append("long", String(repeating: piece, count: 5000))
      line.append("after", "there is no room for this one")
      let parsed = try Self.parse(line)
      #expect(parsed.keys.sorted() == ["event", "level", "long", "msg"])
      #expect(line.bytes.count > LogLine.bytesMax - 24)
      let kept = try #require(parsed["long"]).dropLast(3)
      #expect(kept.unicodeScalars.allSatisfy { String($0) == piece })
    }
  }
}
