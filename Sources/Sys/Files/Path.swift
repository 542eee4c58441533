/// The directory part of `path`, or `.` for a bare name. It does not resolve links or `..`.
package func parentDirectory(of path: String) -> String {
  guard let slash = path.utf8.lastIndex(of: UInt8(ascii: "/")) else { return "." }
  return slash == path.startIndex ? "/" : String(decoding: path.utf8[..<slash], as: UTF8.self)
}

/// Tests the first byte, not the first `Character`: a slash followed by a combining mark is one
/// `Character`, which does not equal "/".
func isAbsolute(_ path: String) -> Bool { path.utf8.first == UInt8(ascii: "/") }

package func fileName(of path: String) -> String {
  String(
    decoding: path.utf8.reversed().prefix { $0 != UInt8(ascii: "/") }.reversed(), as: UTF8.self)
}
