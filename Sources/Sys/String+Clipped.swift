/// Marks truncated text. It is not the character `…`, which `sanitized` would turn into `?`.
private let dots = "..."

extension String {
  /// Truncates the text to at most `bytesMax` bytes, ending in three dots. The limit is in bytes
  /// because one character can have any number of them.
  ///
  /// - Parameter bytesMax: at least 3, for the dots.
  package func clipped(to bytesMax: Int) -> String {
    utf8.count > bytesMax ? start(ofBytes: bytesMax - dots.count) + dots : self
  }

  /// Truncates like `clipped`, but drops a command in backticks rather than cutting it short.
  package func clippedOutsideCommands(to bytesMax: Int) -> String {
    guard utf8.count > bytesMax else { return self }
    return withoutOpenCommand(start(ofBytes: bytesMax - dots.count)) + dots
  }

  private func start(ofBytes bytesMax: Int) -> String {
    var end = utf8.index(startIndex, offsetBy: bytesMax)
    // Step back over UTF-8 continuation bytes, so that no scalar is split (RFC 3629 §3).
    while utf8[end] & 0xC0 == 0x80 { end = utf8.index(before: end) }
    return String(self[..<end])
  }
}
