import Configuration
import Sys
import TLS

/// One file that the service reads, with its content and permissions before and after it is
/// replaced.
struct ReplacedFile {
  let path: String
  let newBytes: [UInt8]
  /// Whether the file should keep its permissions. By default it gets `Layout.group`, which does
  /// not help a non-root service outside that group.
  let keepsAccess: Bool
  /// Nil if there is no such file yet.
  let old: ExistingFile?
  /// The permissions of the backup and of the new file. In both properties, nil stands for the
  /// default: `Layout.group` and mode 640.
  private var backupPermissions: Permissions?
  private(set) var newPermissions: Permissions?
  /// Why the file cannot keep its permissions although `keepsAccess` is set.
  private var obstacle: String?

  init(_ path: String, with newBytes: [UInt8], keepsAccess: Bool, _ host: any Host)
    throws(CommandError)
  {
    self.path = path
    self.newBytes = newBytes
    self.keepsAccess = keepsAccess
    old = try host.file(at: path)
    guard keepsAccess else { return }

    if old == nil {
      obstacle = "it is new"
    } else if !host.isRoot {
      obstacle = "this command does not run as root"
    } else if let permissions = old?.permissions {
      backupPermissions = permissions.isRootsPrivate ? nil : permissions
      setPermissions(to: permissions, because: "it was root's, with mode 600")
    } else {
      obstacle = "it was a symbolic link"
    }
  }

  /// Protects a private key that goes into a file that had no key before, such as a placeholder.
  /// The file's old permissions were not chosen for a key. So if the file keeps them, this removes
  /// the ACL and all access for "others".
  mutating func protectFirstKey() {
    guard let old, let newPermissions, !containsPrivateKey(old.bytes) else { return }
    setPermissions(to: newPermissions.ownerAndGroupOnly, because: "it had no private key before")
  }

  /// Gives the chain's file the permissions of `keyFile` if the new chain includes a private key.
  /// The chain's own permissions are often world-readable, and would expose the key.
  mutating func protectKey(like keyFile: ReplacedFile) {
    guard containsPrivateKey(newBytes) else { return }
    // The key's file may have a lax mode that is safe only because its directory is private. So if
    // the chain's file is in another directory, let only the owner read that file.
    let isBeside = parentDirectory(of: path) == parentDirectory(of: keyFile.path)
    let permissions = isBeside ? keyFile.newPermissions : keyFile.newPermissions?.ownerOnly
    setPermissions(to: permissions, because: "the new chain's file has a private key")
  }

  /// Sets `newPermissions`. If they differ from the old permissions, `obstacle` gets `reason`.
  ///
  /// If `permissions` are root's with mode 600, the file gets the default permissions instead.
  /// `Recovery` trusts any journal with that owner and mode. A user who supplied this file's bytes
  /// could otherwise rename the file, and have it trusted as a journal.
  private mutating func setPermissions(to permissions: Permissions?, because reason: String) {
    newPermissions = permissions?.isRootsPrivate == true ? nil : permissions
    let isKept = newPermissions != nil && newPermissions == old?.permissions
    obstacle = isKept ? nil : obstacle ?? reason
  }

  /// The change that saves the old content at `backupPath`, or nil if the file is new. The backup
  /// of a symbolic link gets `Layout.group` and mode 640, whatever the mode of the linked file.
  func backup(at backupPath: String) -> FileChange? {
    guard let old else { return nil }
    let access = backupPermissions.map(FileContent.Access.exactly) ?? .keyGroupOnly
    return .copy(old.bytes, to: backupPath, access: access, "keep \(path) as \(backupPath)")
  }

  var replacement: FileChange {
    let access = newPermissions.map(FileContent.Access.exactly) ?? .service
    return .copy(newBytes, to: path, access: access, "install \(path)")
  }

  var changedAccess: PairInstallation.ChangedAccess? {
    guard keepsAccess, let obstacle else { return nil }
    return .init(path: path, reason: obstacle)
  }
}
