/// A note for the operator about one installed copy: whether its source file is synced, and how to
/// update the copy otherwise.
enum CopyNote {
  case synced(Source)
  /// Consul's token, which only the setup command copies.
  case token(Source)
  /// A CA source file that an untrusted user may write, so a sync does not install its changes.
  case sharedAuthorities(Source)
  case notSynced(UpdateRemedy.Files, reason: String)
  /// The installed copy has been renewed, and the setup command keeps it. `replacement` is the
  /// command that would overwrite it with the source files.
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
