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
    // With the access of the file that was read. Another user's bytes must never become a private
    // file of root's, which that user could rename to the journal.
    func keep(_ content: FileContent, of original: String, as backup: String) -> FileChange {
      FileChange(path: backup, content: content, action: "keep \(original) as \(backup)")
    }
    let backup = path + "~"
    let earlier = try host.content(of: backup)
    guard let present = try host.content(of: path), present.bytes != earlier?.bytes else {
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
