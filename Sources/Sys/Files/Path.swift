/// By its text alone; `.` for a bare name.
package func parentDirectory(of path: String) -> String {
  guard let slash = path.utf8.lastIndex(of: UInt8(ascii: "/")) else { return "." }
  return slash == path.startIndex ? "/" : String(decoding: path.utf8[..<slash], as: UTF8.self)
}

/// By its first byte: with a combining mark after it, a slash is another `Character`.
func isAbsolute(_ path: String) -> Bool { path.utf8.first == UInt8(ascii: "/") }

package func fileName(of path: String) -> String {
  String(
    decoding: path.utf8.reversed().prefix { $0 != UInt8(ascii: "/") }.reversed(), as: UTF8.self)
}
