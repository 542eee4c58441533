extension String {
  /// Truncates the text to at most `bytesMax` bytes, ending in `…`. The limit is in bytes because
  /// one character can have any number of them.
  ///
  /// - Parameter bytesMax: at least 3, for `…`.
  package func clipped(to bytesMax: Int) -> String {
    guard utf8.count > bytesMax else { return self }
    var end = utf8.index(startIndex, offsetBy: bytesMax - 3)
    // A byte of this form continues a scalar (RFC 3629 §3).
    while utf8[end] & 0xC0 == 0x80 { end = utf8.index(before: end) }
    return self[..<end] + "…"
  }

  /// The same, but a command in backticks is whole or left out.
  package func clippedOutsideCommands(to bytesMax: Int) -> String {
    guard utf8.count > bytesMax else { return self }
    return withoutOpenCommand(String(clipped(to: bytesMax).unicodeScalars.dropLast())) + "…"
  }
}
