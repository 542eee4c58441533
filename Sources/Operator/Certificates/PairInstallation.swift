import Configuration
import Sys
import TLS

/// The changes that put a new pair into a slot, and keep the previous pair as `FILE~`.
///
/// The files usually go to root and the key's group. A service outside that group could not read
/// them, so each of its files keeps its permissions, wherever that gives a key no new reader.
struct PairInstallation {
  /// A file of such a service that does not keep its permissions.
  struct ChangedAccess {
    let path: String
    let reason: String
  }

  /// Empty if this pair is live, so that a repeated command does not overwrite the previous pair.
  private(set) var changes: [FileChange] = []
  private(set) var changedAccess: [ChangedAccess] = []
  /// The symbolic links that become files.
  private(set) var replacedLinks: [String] = []
  /// The files that such a service has to read by rights of its own, whether they change or not.
  let pathsToTry: [String]
  /// Whether a file of the pair does not exist yet.
  let createsFile: Bool

  /// - Parameter keepsAccess: the service is neither root nor in the key's group.
  init(
    chain: [UInt8], key: [UInt8], in slot: CertificateSlot, keepsAccess: Bool, on host: any Host
  ) throws(CommandError) {
    // systemd reads a credential as root.
    let keepsChainAccess = keepsAccess && !slot.isChainCredential
    let keepsKeyAccess = keepsAccess && !slot.isKeyCredential
    var files: [ReplacedFile]
    if slot.chain == slot.key {
      let both = Self.combined(chain: chain, key: key)
      var file = try ReplacedFile(
        slot.key, with: both, keepsAccess: keepsChainAccess || keepsKeyAccess, host)
      file.protectFirstKey()
      files = [file]
    } else {
      var keyFile = try ReplacedFile(slot.key, with: key, keepsAccess: keepsKeyAccess, host)
      keyFile.protectFirstKey()
      var chainFile = try ReplacedFile(slot.chain, with: chain, keepsAccess: keepsChainAccess, host)
      chainFile.protectKey(like: keyFile)
      files = [keyFile, chainFile]
    }
    pathsToTry = files.filter(\.keepsAccess).map(\.path)
    createsFile = files.contains { $0.old == nil }

    let isLive = files.allSatisfy { $0.old?.bytes == $0.newBytes }
    if isLive {
      // The key's group is no repair for a service that lacks it.
      files.removeAll { $0.keepsAccess || $0.newPermissions != nil }
      if files.allSatisfy({ host.isReadableByService($0.path) }) { return }
    } else {
      changes += files.compactMap(\.backup)
    }
    changes += files.map(\.replacement)
    changedAccess = files.compactMap(\.changedAccess)
    replacedLinks = files.map(\.path).filter(host.isLink)
  }

  private static func combined(chain: [UInt8], key: [UInt8]) -> [UInt8] {
    if chain == key { return chain }
    let newline = UInt8(ascii: "\n")
    let separator = chain.last == newline ? [] : [newline]
    return chain + separator + key
  }
}

/// One file of a slot, with its bytes and its access before and after the change.
private struct ReplacedFile {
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

  var backup: FileChange? {
    guard let old else { return nil }
    let access = backupPermissions.map(FileContent.Access.exactly) ?? .keyGroupOnly
    return .copy(old.bytes, to: path + "~", access: access, "keep \(path) as \(path)~")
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
