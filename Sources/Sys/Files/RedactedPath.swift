/// A path as the operator gave it, for an error message; redacted if it may be a key or a token
/// that was passed by mistake.
///
/// A name is shown if it begins with `/`, `./` or `../`, or ends with a dot and at most nine more
/// bytes, such as `.pem`. It is never shown if it has a control byte or a line of a PEM file, or if
/// it looks like a key: a key in base64 may begin with `/`.
package func redactedPath(_ text: String) -> String {
  let bytes = Array(text.utf8)
  let ending = bytes.lastIndex(of: UInt8(ascii: ".")).map { bytes[$0...] } ?? []
  let looksLikeName =
    ["/", "./", "../"].contains { text.hasPrefix($0) }
    || (1...10).contains(ending.count) && !ending.contains(UInt8(ascii: "/"))
  let mayBeSecret =
    bytes.contains { $0 < 0x20 } || hasPEMBlock(text) || looksLikeKey(text)
  return looksLikeName && !mayBeSecret
    ? text : "[redacted: may be a key]"
}

/// Whether a text is 40 or more digits of base64, with capitals, small letters and numbers. Hardly
/// any name or address is like this.
package func looksLikeKey(_ text: String) -> Bool {
  let bytes = text.utf8
  if bytes.count < 40 { return false }
  let kinds = [("A", "Z"), ("a", "z"), ("0", "9")].map { (first: Unicode.Scalar, last) in
    UInt8(ascii: first)...UInt8(ascii: last)
  }
  return kinds.allSatisfy { kind in bytes.contains(where: kind.contains) }
    && bytes.allSatisfy { byte in
      "+/=".utf8.contains(byte) || kinds.contains { $0.contains(byte) }
    }
}

/// Whether a PEM block begins anywhere in `text` (RFC 7468 §2).
package func hasPEMBlock(_ text: String) -> Bool {
  // By bytes: each start asks this, and `contains` would load the library of regular expressions.
  text.utf8.indices.contains { text.utf8[$0...].starts(with: "-----BEGIN".utf8) }
}
