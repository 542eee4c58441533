import Configuration

/// The file changes that install a new pair, for the install command, a sync and the setup command.
///
/// The previous pair is kept as `FILE~`, so that the operator can go back to it. If the previous
/// pair is incomplete or damaged, it gets numbered backups instead, and the `~` files stay.
///
/// The new files usually belong to root and `Layout.group`, through which the service reads them.
/// If the service is outside that group, each file keeps its old permissions instead.
/// `ReplacedFile` has the exceptions, such as permissions that would expose a private key.
struct PairInstallation {
  /// A file that should keep its permissions (see `keepsAccess`), but cannot.
  struct ChangedAccess {
    let path: String
    let reason: String
  }

  /// Empty if the pair is already installed and its permissions need no repair. So repeating a
  /// command does not overwrite the `~` backups of the previous pair.
  private(set) var changes: [FileChange] = []
  private(set) var changedAccess: [ChangedAccess] = []
  /// The paths that are symbolic links now, and will be replaced by regular files.
  private(set) var replacedLinks: [String] = []
  /// The files that `ReadTrial` must try to open as the service, even if they do not change. A file
  /// is listed if `keepsAccess` applies to it: the service is then outside `Layout.group`, and may
  /// be unable to read the file.
  let pathsToTry: [String]
  /// Whether a file of the pair does not exist yet.
  let createsFile: Bool

  /// - Parameter keepsAccess: Whether the files should keep their permissions. Pass true if the
  ///   service is neither root nor in `Layout.group`, the group that new files get by default.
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
      // The pair is already installed, so the only reason to rewrite a file is to restore
      // `Layout.group` and mode 640. Skip the files that are meant to have other permissions.
      files.removeAll { $0.keepsAccess || $0.newPermissions != nil }
      if files.allSatisfy({ host.isReadableByService($0.path) }) { return }
    } else if host.canLoad(slot) {
      changes += files.compactMap { $0.backup(at: $0.path + "~") }
    } else {
      // The installed pair is incomplete or damaged. Back up its files anyway, since one may be the
      // only copy of a key that an agent generated.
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
