import Redirect
import Sys

/// How many bytes of its input `sanitized` reads.
let sanitizedInputMax = 4096

/// `text` for logs and health: one line without query strings, of at most
/// `DiscoveryStatus.errorBytesMax` bytes. Control characters become spaces, and whatever else is
/// neither ASCII nor `isPlainLetter` becomes `?`.
func sanitized(_ text: String) -> String {
  let words = text.utf8.prefix(sanitizedInputMax)
    .split(omittingEmptySubsequences: false) { $0 == 0x20 || $0 == 0x0A }
    .map { word in
      // A question mark begins a query only after a path or before a parameter.
      guard let mark = word.firstIndex(of: UInt8(ascii: "?")),
        word[..<mark].contains(UInt8(ascii: "/")) || word[mark...].contains(UInt8(ascii: "="))
      else { return word }
      return word[..<mark]
    }
  var result = ""
  for scalar in String(decoding: Array(words.joined(separator: [0x20])), as: UTF8.self)
    .unicodeScalars
  {
    let shown: Unicode.Scalar =
      switch scalar.value {
      case ..<0x20, 0x7f: " "
      case let value: value < 0x80 || isPlainLetter(value) ? scalar : "?"
      }
    if result.utf8.count + UTF8.width(shown) > DiscoveryStatus.errorBytesMax { break }
    result.unicodeScalars.append(shown)
  }
  return trimmed(result[...])
}

/// Whether a code point is a precomposed Latin, Greek, Cyrillic, kana, Han or Hangul letter. None
/// is invisible, combines with its neighbour, reorders a line, or compares equal to ASCII.
func isPlainLetter(_ codePoint: UInt32) -> Bool {
  switch codePoint {
  case 0xC0...0x24F, 0x1E00...0x1EFF, 0x386...0x3CE, 0x400...0x481, 0x48A...0x52F, 0x3041...0x3096,
    0x30A1...0x30FF, 0x4E00...0x9FFF, 0xAC00...0xD7A3:
    true
  default: false
  }
}

/// `text` without ASCII white space at both ends.
func trimmed(_ text: Substring) -> String {
  let isText = { (byte: UInt8) in byte != 0x20 && !(0x09...0x0D).contains(byte) }
  guard let first = text.utf8.firstIndex(where: isText),
    let last = text.utf8.lastIndex(where: isText)
  else { return "" }
  return String(text[first..<text.utf8.index(after: last)])
}

extension Duration {
  /// Rounded towards zero; at most 292 years.
  var wholeMilliseconds: Int { Int(wholeNanoseconds / 1_000_000) }
}

/// An address as the operator wrote it, for an error's text. The part before `@`, the query and the
/// fragment can be secrets and are left out, and so is what follows the host and is no port. If the
/// address has both `@` and a query or fragment, it is unclear where each part ends, so nothing is
/// shown. Nor is a key in place of an address, or the value in `NAME=value`.
func quotedAddress(_ text: some StringProtocol) -> String {
  let text = String(text)
  let query = text.firstIndex { "?#=".contains($0) }.map { text.index(after: $0) }
  let shown: String =
    if looksLikeKey(text) {
      "..."
    } else if let at = text.lastIndex(of: "@") {
      query == nil ? "..." + text[at...] : "..."
    } else if let end = [query, passwordStart(in: text)].compactMap(\.self).min() {
      text[..<end].hasSuffix("?") ? String(text[..<end].dropLast()) : text[..<end] + "..."
    } else {
      text
    }
  return "\"\(sanitized(shown))\""
}

/// Where a password could begin in an address without `@`: after the colon behind the host, unless
/// a port is there.
private func passwordStart(in text: String) -> String.Index? {
  let start = text.firstRange(of: "://")?.upperBound ?? text.startIndex
  let authority = text[start...].prefix { !"/?#".contains($0) }
  // An IPv6 address has colons of its own, with or without brackets.
  guard SocketAddress(numeric: authority, port: 0) == nil else { return nil }
  let host = authority.hasPrefix("[") ? authority.firstIndex(of: "]") ?? start : start
  guard let colon = authority[host...].firstIndex(of: ":") else { return nil }
  let port = authority[colon...].dropFirst()
  return port.utf8.allSatisfy { (0x30...0x39).contains($0) } ? nil : port.startIndex
}

/// Refuses addresses with a password. Call it with a whole list, before an error can quote a part
/// of it: a comma in a password splits it, and the rest of it looks like another address.
///
/// - Throws: `.invalid`, naming `option`.
package func refusePasswords(
  in addresses: [String], option: String
) throws(DiscoveryError) {
  // The path of a Unix socket may have any character.
  guard addresses.contains(where: { $0.contains("@") && !$0.lowercased().hasPrefix("unix:") })
  else { return }
  let hint = option.hasPrefix("CONSUL_") ? ", and put those into CONSUL_HTTP_AUTH" : ""
  throw .invalid(
    option: option, reason: "an address has an @; write it without a user and a password" + hint)
}

/// `text` with everything but unreserved characters percent-encoded (RFC 3986 §2.3).
func percentEncoded(_ text: String) -> String {
  var result = ""
  for byte in text.utf8 {
    let scalar = Unicode.Scalar(byte)
    if scalar.properties.isAlphabetic && byte < 0x80 || (0x30...0x39).contains(byte)
      || "-._~".unicodeScalars.contains(scalar)
    {
      result.unicodeScalars.append(scalar)
    } else {
      let digits = String(byte, radix: 16, uppercase: true)
      result += "%" + (digits.utf8.count == 1 ? "0" : "") + digits
    }
  }
  return result
}

/// Whether `text` is visible ASCII and spaces (RFC 9110 §5.5), and so cannot end a field and start
/// another.
func isFieldValue(_ text: String) -> Bool {
  text.utf8.allSatisfy { $0 >= 0x20 && $0 <= 0x7e }
}

/// Reads `host`, `host:port`, `[address]` or `[address]:port`; nil if the text is anything else. A
/// name has only letters, digits, `.`, `-` and `_`.
func hostAndPort(_ text: some StringProtocol) -> (host: String, port: UInt16?)? {
  let text = String(text)
  var host = text[...]
  var portText: Substring?
  if text.hasPrefix("[") {
    guard let end = text.firstIndex(of: "]") else { return nil }
    host = text[text.index(after: text.startIndex)..<end]
    let rest = text[text.index(after: end)...]
    guard rest.isEmpty || rest.hasPrefix(":") else { return nil }
    if !rest.isEmpty { portText = rest.dropFirst() }
    guard host.contains(":"), SocketAddress(numeric: host, port: 0) != nil else { return nil }
  } else if let colon = text.firstIndex(of: ":") {
    host = text[..<colon]
    portText = text[text.index(after: colon)...]
  }
  var port: UInt16?
  if let portText {
    // UInt16's own parser would accept a sign.
    guard portText.utf8.allSatisfy({ (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }),
      let number = UInt16(portText), number > 0
    else { return nil }
    port = number
  }
  let isHost = host.allSatisfy { character in
    character.isASCII && (character.isLetter || character.isNumber || ".-_:".contains(character))
  }
  guard !host.isEmpty, isHost else { return nil }
  return (host: String(host), port: port)
}

/// A host as written in a URL (RFC 3986 §3.2.2).
func bracketed(_ host: String) -> String {
  host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]" : host
}
