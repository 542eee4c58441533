/// The names that are left while a path is resolved, as in path_resolution(7). The caller looks at each
/// name, and reports those that are symbolic links.
struct LinkWalk {
  private static let linksMax = 40

  private(set) var rest: [String]
  private var links = 0

  init(_ path: String) { rest = pathNames(in: path) }

  mutating func next() -> String? { rest.isEmpty ? nil : rest.removeFirst() }

  /// Continues with a link's target, which begins at the root if it is absolute.
  ///
  /// - Returns: false after too many links.
  mutating func follow(_ target: String) -> Bool {
    links += 1
    guard links <= Self.linksMax else { return false }
    rest = pathNames(in: target) + rest
    return true
  }
}
