extension String {
  /// The text if it has at most `bytesMax` bytes, otherwise its beginning with `…`, in as many. One
  /// character can have any number of bytes, so that a limit of characters would be none.
  ///
  /// - Parameter bytesMax: at least 3, for `…`.
  package func clipped(to bytesMax: Int) -> String {
    guard utf8.count > bytesMax else { return self }
    var end = utf8.index(startIndex, offsetBy: bytesMax - 3)
    // A byte of this form continues a scalar (RFC 3629 §3).
    while utf8[end] & 0xC0 == 0x80 { end = utf8.index(before: end) }
    return self[..<end] + "…"
  }
}
