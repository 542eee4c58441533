/// What set-up says of one copy and its source.
enum CopyNote {
  case synced(Source)
  case token(Source)
  /// A source of CAs that a user whom set-up does not trust may write.
  case sharedAuthorities(Source)
  case notSynced(UpdateRemedy.Files, reason: String)
  /// - Parameter replacement: the command that would replace the copy.
  case renewed(copy: String, replacement: String? = nil)

  func text(with update: UpdateRemedy) -> String {
    func afterChange(of source: Source) -> String {
      "after a change, \(update.instruction(naming: [.init(source.kind, at: source.paths)]))"
    }
    switch self {
    case .synced(let source):
      return "The service follows \(source.files), and serves a renewal within about a minute."
    case .token(let source):
      return "The service reads a copy of \(source.files); \(afterChange(of: source))."
    case .sharedAuthorities(let source):
      return "The service reads a copy of \(source.files), which other users than root may write; "
        + "\(afterChange(of: source))."
    case .notSynced(let files, let reason):
      let copyPaths = files.kind.paths(in: update.layout).joined(separator: " and ")
      return "The source of \(copyPaths) cannot be followed: \(reason). After a renewal, "
        + "\(update.instruction(naming: [files])); or give it files in a local directory that only "
        + "root may write."
    case .renewed(let copy, let replacement):
      return "\(copy) has been renewed, and is kept."
        + (replacement.map { " To replace it: \($0)" } ?? "")
    }
  }
}
