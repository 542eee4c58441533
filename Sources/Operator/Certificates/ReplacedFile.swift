import Configuration
import Sys
import TLS

/// One file that the service reads, with its bytes and its access before and after the change.
struct ReplacedFile {
  let path: String
  let newBytes: [UInt8]
  let keepsAccess: Bool
  /// Nil if there is no such file yet.
  let old: ExistingFile?
  /// Both are nil for a file that goes to the key's group.
  private var backupPermissions: Permissions?
  private(set) var newPermissions: Permissions?
  /// Why the file cannot keep its permissions, although it should.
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

  /// For the key's file. Whoever could read a placeholder or a chain there is not meant to read a key.
  mutating func protectFirstKey() {
    guard let old, let newPermissions, !containsPrivateKey(old.bytes) else { return }
    setPermissions(to: newPermissions.ownerAndGroupOnly, because: "it had no private key before")
  }

  /// For the chain's file, which is often public, and gets the key too if the new pair is in one file.
  mutating func protectKey(like keyFile: ReplacedFile) {
    guard containsPrivateKey(newBytes) else { return }
    // A closed directory may be all that protects the key's file.
    let isBeside = parentDirectory(of: path) == parentDirectory(of: keyFile.path)
    let permissions = isBeside ? keyFile.newPermissions : keyFile.newPermissions?.ownerOnly
    setPermissions(to: permissions, because: "the new chain's file has a private key")
  }

  private mutating func setPermissions(to permissions: Permissions?, because reason: String) {
    newPermissions = permissions?.isRootsPrivate == true ? nil : permissions
    let isKept = newPermissions != nil && newPermissions == old?.permissions
    obstacle = isKept ? nil : obstacle ?? reason
  }

  /// The backup of a link's target has the key's group and mode 640, whatever the target's mode.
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
