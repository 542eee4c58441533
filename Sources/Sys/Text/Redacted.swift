/// Returns an operator's path or other value for use in a message. If the value may be a key or a
/// token that was passed by mistake, returns a placeholder instead.
package func redacted(_ text: String) -> String {
  let isPath = ["/", "./", "../"].contains { text.hasPrefix($0) }
  let words = text.split(separator: " ").map(String.init)
  let mayBeSecret =
    text.utf8.contains { $0 < 0x20 } || hasPEMBlock(text) || words.contains(where: looksLikeKey)
    || (!isPath && words.contains(where: looksLikeToken))
  return mayBeSecret ? "[redacted: may be a key]" : text
}

/// Quotes an operator's value for a message, and hides what may be secret:
/// - a key or a token, as `redacted` does;
/// - a URL's user, password and query;
/// - the value in `NAME=value`;
/// - everything, if there is both an `@` and a query, because it is unclear where the password
///   ends.
package func quoted(_ value: some StringProtocol) -> String {
  var text = String(value)
  let query = text.firstIndex { "?#=".contains($0) }.map { text.index(after: $0) }
  if let at = text.lastIndex(of: "@") {
    text = query == nil ? "..." + text[at...] : "..."
  } else if !looksLikeKey(text),
    let end = [query, passwordStart(in: text)].compactMap(\.self).min()
  {
    text = text[..<end].hasSuffix("?") ? String(text[..<end].dropLast()) : text[..<end] + "..."
  }
  return "'\(sanitized(redacted(text)))'"
}

/// The index after the colon in an address without `@`, where a password could begin, as in
/// `user:password`. Nil if there is no colon, or if only a port follows it.
private func passwordStart(in text: String) -> String.Index? {
  let start = text.firstRange(of: "://")?.upperBound ?? text.startIndex
  let authority = text[start...].prefix { !"/?# ,".contains($0) }
  // An IPv6 address has colons of its own, with or without brackets.
  guard SocketAddress(numeric: authority, port: 0) == nil else { return nil }
  let host = authority.hasPrefix("[") ? authority.firstIndex(of: "]") ?? start : start
  guard let colon = authority[host...].firstIndex(of: ":") else { return nil }
  let port = authority[colon...].dropFirst()
  return port.utf8.allSatisfy { (0x30...0x39).contains($0) } ? nil : port.startIndex
}

/// Whether `text` is 40 or more base64 characters that look random. More than a tenth must be
/// capitals, which rules out most paths.
package func looksLikeKey(_ text: String) -> Bool {
  let bytes = text.utf8
  func count(_ range: ClosedRange<Unicode.Scalar>) -> Int {
    bytes.count { range.contains(Unicode.Scalar($0)) }
  }
  let capitals = count("A"..."Z")
  let small = count("a"..."z")
  let digits = count("0"..."9")
  return bytes.count >= 40 && capitals > bytes.count / 10 && small > 0
    && capitals + small + digits + bytes.count(where: "+/=".utf8.contains) == bytes.count
}

/// Whether `text` looks like a Vault token or a Consul UUID, or has 20 or more letters and digits
/// in a row.
private func looksLikeToken(_ text: String) -> Bool {
  let runs = text.split { !$0.isLetter && !$0.isNumber }.map(\.count)
  return ["hvs.", "hvb.", "hvr."].contains(where: text.hasPrefix) || runs.contains { $0 >= 20 }
    || runs.suffix(5) == [8, 4, 4, 4, 12]
}

/// Whether a PEM block begins anywhere in `text` (RFC 7468 §2).
package func hasPEMBlock(_ text: String) -> Bool {
  // Compare bytes, because `String.contains` would load the regex library at each startup.
  text.utf8.indices.contains { text.utf8[$0...].starts(with: "-----BEGIN".utf8) }
}
