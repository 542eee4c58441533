import Configuration

/// One file that a transaction writes or removes.
struct FileChange: Equatable {
  let path: String
  /// Nil removes the file.
  let content: FileContent?
  /// For the operator, such as `copy ca.pem to /etc/vault-redirector/ca.pem`.
  let action: String
  /// For `--dry-run`: the text, with secrets masked.
  var shownText = ""

  var stagedPath: String { Journal.File.stagedPath(of: path) }

  /// By default, a file that only the service's group can read.
  static func copy(
    _ bytes: [UInt8], to path: String, access: FileContent.Access = .service, _ action: String
  ) -> FileChange {
    FileChange(path: path, content: FileContent(bytes: bytes, access: access), action: action)
  }

  static func remove(_ path: String) -> FileChange {
    FileChange(path: path, content: nil, action: "remove \(path)")
  }

  /// Keeps a file as `FILE~`, which systemd ignores. An earlier backup moves to `FILE~.~1~`, and so
  /// on, as with `cp --backup=numbered`.
  static func backups(of path: String, on host: any Host) throws(CommandError) -> [FileChange] {
    // With the access of the file that was read, and for root alone if that was a link's target.
    // Another user's bytes must never get root's mode 600: that user could rename them to the journal.
    func keep(_ file: ExistingFile, of original: String, as backup: String) -> FileChange {
      let permissions = file.permissions ?? Permissions(owner: 0, group: 0, mode: 0o640)
      return .copy(
        file.bytes, to: backup, access: .exactly(permissions), "keep \(original) as \(backup)")
    }
    let backup = path + "~"
    let earlier = try host.file(at: backup)
    guard let present = try host.file(at: path), present.bytes != earlier?.bytes else {
      return []
    }
    var changes = [keep(present, of: path, as: backup)]
    if let earlier {
      let numbered = try numberedBackupPath(of: path, on: host)
      changes.insert(keep(earlier, of: backup, as: numbered), at: 0)
    }
    return changes
  }

  /// The first such path that is free.
  static func numberedBackupPath(of path: String, on host: any Host) throws(CommandError) -> String
  {
    var number = 1
    while try host.read("\(path)~.~\(number)~") != nil { number += 1 }
    return "\(path)~.~\(number)~"
  }
}
