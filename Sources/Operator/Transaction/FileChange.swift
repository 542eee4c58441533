import Configuration

/// One file that a transaction writes or removes.
struct FileChange: Equatable {
  let path: String
  /// The new content, or nil to remove the file.
  let content: FileContent?
  /// The change as it is printed, such as `copy ca.pem to /etc/vault-redirector/ca.pem`.
  let action: String
  /// The file's text as `--dry-run` prints it, with secrets masked.
  var shownText = ""

  var stagedPath: String { Journal.File.stagedPath(of: path) }

  /// A change that writes `bytes` to `path`, by default as a private file that the service can
  /// read.
  static func copy(
    _ bytes: [UInt8], to path: String, access: FileContent.Access = .service, _ action: String
  ) -> FileChange {
    FileChange(path: path, content: FileContent(bytes: bytes, access: access), action: action)
  }

  static func remove(_ path: String) -> FileChange {
    FileChange(path: path, content: nil, action: "remove \(path)")
  }

  /// The changes that back a file up as `FILE~`, a name that systemd ignores. An earlier backup
  /// moves to `FILE~.~1~` and so on, as with `cp --backup=numbered`. Empty if the file is missing
  /// or already backed up.
  static func backups(of path: String, on host: any Host) throws(CommandError) -> [FileChange] {
    // A backup gets the original's permissions, but a symbolic link's backup gets root:root and
    // mode 640. Mode 600 would allow an attack. A non-root user links to a forged journal, and root
    // backs the link up. The user renames the backup to the journal's name. `Recovery` then trusts
    // the forgery, because root owns it with mode 600.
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

  /// The first unused path of the form `FILE~.~N~`.
  static func numberedBackupPath(of path: String, on host: any Host) throws(CommandError) -> String
  {
    var number = 1
    while try host.read("\(path)~.~\(number)~") != nil { number += 1 }
    return "\(path)~.~\(number)~"
  }
}
