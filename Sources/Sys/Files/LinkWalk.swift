/// Tracks the remaining names while a path is resolved (path_resolution(7)). The caller takes each
/// name with `next`, and calls `follow` if the name is a symbolic link.
struct LinkWalk {
  private static let linksMax = 40

  private(set) var rest: [String]
  private var links = 0

  init(_ path: String) { rest = pathNames(in: path) }

  mutating func next() -> String? { rest.isEmpty ? nil : rest.removeFirst() }

  /// Puts a link's target before the remaining names. If the target is absolute, the caller must go
  /// back to the root directory.
  ///
  /// - Returns: false after too many links.
  mutating func follow(_ target: String) -> Bool {
    links += 1
    guard links <= Self.linksMax else { return false }
    rest = pathNames(in: target) + rest
    return true
  }
}
