/// Makes untrusted text safe for a message: one line of at most 256 bytes, without query strings.
/// ASCII control characters become spaces. Non-ASCII characters become `?`, except for letters that
/// `isPlainLetter` accepts.
///
/// - Parameter secrets: each is replaced with `[token]`. This happens before truncation, which
///   could otherwise leave part of a secret visible.
package func sanitized(_ text: some StringProtocol, hiding secrets: [String] = []) -> String {
  let words = masked(Array(text.utf8), secrets)
    .split(omittingEmptySubsequences: false) { $0 == 0x20 || $0 == 0x0A }
    .map { word in
      // Drop a word's query string. A `?` begins one only if a `/` precedes it or a `=` follows it.
      guard let mark = word.firstIndex(of: UInt8(ascii: "?")),
        word[..<mark].contains(UInt8(ascii: "/")) || word[mark...].contains(UInt8(ascii: "="))
      else { return word }
      return word[..<mark]
    }
  var result = ""
  for scalar in String(decoding: Array(words.joined(separator: [0x20])), as: UTF8.self)
    .unicodeScalars
  {
    let safe: Unicode.Scalar =
      switch scalar.value {
      case ..<0x20, 0x7f: " "
      case let value: value < 0x80 || isPlainLetter(value) ? scalar : "?"
      }
    if result.utf8.count + UTF8.width(safe) > 256 { return withoutOpenCommand(result) }
    result.unicodeScalars.append(safe)
  }
  return trimmed(result)
}

/// Removes an unclosed command in backticks from the end of a truncated text. A truncated command
/// is dangerous to run, because its path could name another file.
func withoutOpenCommand(_ text: String) -> String {
  let backticks = text.indices.filter { text[$0] == "`" }
  guard !backticks.count.isMultiple(of: 2), let last = backticks.last else { return trimmed(text) }
  return trimmed(text[..<last])
}

/// Replaces each secret with `[token]`, and stops after about 4 KiB of output. Matching ignores
/// ASCII case, because Consul accepts a UUID in upper or lower case.
private func masked(_ bytes: [UInt8], _ secrets: [String]) -> [UInt8] {
  func matches(_ left: UInt8, _ right: UInt8) -> Bool {
    left == right || (left ^ right == 0x20 && (0x61...0x7a).contains(left | 0x20))
  }
  // Try the longest secret first, because one secret may be a prefix of another.
  let secrets = secrets.map(\.utf8).filter { !$0.isEmpty }.sorted { $0.count > $1.count }
  var rest = bytes[...]
  var result = [UInt8]()
  while !rest.isEmpty, result.count < 4096 {
    let secret = secrets.first { rest.starts(with: $0, by: matches) }
    result += secret == nil ? rest.prefix(1) : ArraySlice("[token]".utf8)
    rest.removeFirst(secret?.count ?? 1)
  }
  return result
}

/// Whether a code point is a precomposed Latin, Greek, Cyrillic, kana, Han or Hangul letter. None
/// is invisible, combines with its neighbour, reorders a line, or compares equal to ASCII.
package func isPlainLetter(_ codePoint: UInt32) -> Bool {
  switch codePoint {
  case 0xC0...0x24F, 0x1E00...0x1EFF, 0x386...0x3CE, 0x400...0x481, 0x48A...0x52F, 0x3041...0x3096,
    0x30A1...0x30FF, 0x4E00...0x9FFF, 0xAC00...0xD7A3:
    true
  default: false
  }
}

package func trimmed(_ text: some StringProtocol) -> String {
  // Check ASCII separately, because Unicode's tables are slow to load at startup.
  func isSpace(_ scalar: Unicode.Scalar) -> Bool {
    scalar.isASCII
      ? scalar == " " || ("\t"..."\r").contains(scalar) : scalar.properties.isWhitespace
  }
  var scalars = Substring(text).unicodeScalars.drop(while: isSpace)
  while let last = scalars.last, isSpace(last) { scalars.removeLast() }
  return String(scalars)
}

/// Splits a list at commas, and also at white space if `splitsWords`. Items are trimmed, and empty
/// items are dropped.
package func listItems(_ text: String, splitsWords: Bool = true) -> [String] {
  text.split { $0 == "," || (splitsWords && $0.isWhitespace) }.map(trimmed).filter { !$0.isEmpty }
}
