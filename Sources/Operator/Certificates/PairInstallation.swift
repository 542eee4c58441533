import Configuration

/// The file changes that install a new pair in a slot, for the install command, a sync and the
/// setup command. The previous pair is kept as `FILE~`, so that the operator can go back to it. An
/// incomplete or damaged pair gets numbered backups instead, and leaves the `~` files alone.
///
/// The new files usually belong to root and the key's group (`Layout.group`). If the service is
/// outside that group, each file keeps its permissions instead. `ReplacedFile` has the exceptions,
/// such as permissions that would let someone new read a private key.
struct PairInstallation {
  /// A file that should keep its permissions (see `keepsAccess`), but cannot.
  struct ChangedAccess {
    let path: String
    let reason: String
  }

  /// Empty if the pair is already installed and its permissions need no repair. A repeated command
  /// thus leaves the `~` files alone.
  private(set) var changes: [FileChange] = []
  private(set) var changedAccess: [ChangedAccess] = []
  /// The paths that are symbolic links now, and will be replaced by regular files.
  private(set) var replacedLinks: [String] = []
  /// The files that the service must read without the key's group, whether they change or not.
  /// `ReadTrial` tests them.
  let pathsToTry: [String]
  /// Whether a file of the pair does not exist yet.
  let createsFile: Bool

  /// - Parameter keepsAccess: Whether the files should keep their permissions, because the service
  ///   is neither root nor in the key's group.
  init(
    chain: [UInt8], key: [UInt8], in slot: CertificateSlot, keepsAccess: Bool, on host: any Host
  ) throws(CommandError) {
    // A `LoadCredential=` file need not keep its permissions, because systemd reads it as root.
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

    let isInstalled = files.allSatisfy { $0.old?.bytes == $0.newBytes }
    if isInstalled {
      // The content is in place, so rewrite the files only to give them the key's group. Skip those
      // that keep their permissions, since the group would not help a service outside it.
      files.removeAll { $0.keepsAccess || $0.newPermissions != nil }
      if files.allSatisfy({ host.isReadableByService($0.path) }) { return }
    } else if host.canLoad(slot) {
      changes += files.compactMap { $0.backup(at: $0.path + "~") }
    } else {
      // The installed pair is incomplete or damaged. Back up its files anyway, since one may have
      // the only copy of an agent's key.
      for file in files where file.old?.bytes != file.newBytes {
        let path = try FileChange.numberedBackupPath(of: file.path, on: host)
        if let backup = file.backup(at: path) { changes.append(backup) }
      }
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
