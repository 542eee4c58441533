import Configuration

/// The changes that put a new pair into a slot, and keep the previous pair as `FILE~`. Half a pair,
/// or a damaged one, is nothing to go back to, so its files get numbered backups instead.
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

    let isInstalled = files.allSatisfy { $0.old?.bytes == $0.newBytes }
    if isInstalled {
      // The key's group is no repair for a service that lacks it.
      files.removeAll { $0.keepsAccess || $0.newPermissions != nil }
      if files.allSatisfy({ host.isReadableByService($0.path) }) { return }
    } else if host.canLoad(slot) {
      changes += files.compactMap { $0.backup(at: $0.path + "~") }
    } else {
      // What remains may be an agent's only key.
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
