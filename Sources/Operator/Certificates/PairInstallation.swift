import Configuration
import TLS

/// The changes that put a new pair into a slot, and keep the previous pair as `FILE~`.
///
/// The files usually go to root and the key's group. A service outside that group could not read
/// them, so each of its files keeps its owner, group and mode, wherever that gives a key no new reader.
struct PairInstallation {
  /// Empty if this pair is live, so that a repeated command does not overwrite the previous pair.
  private(set) var changes: [FileChange] = []
  /// One for each file that such a service may no longer be able to read.
  private(set) var warnings: [String] = []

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
      files = [
        try ReplacedFile(
          slot.key, with: both, keepsAccess: keepsChainAccess || keepsKeyAccess, host)
      ]
    } else {
      let keyFile = try ReplacedFile(slot.key, with: key, keepsAccess: keepsKeyAccess, host)
      var chainFile = try ReplacedFile(slot.chain, with: chain, keepsAccess: keepsChainAccess, host)
      chainFile.protectKey(like: keyFile)
      files = [keyFile, chainFile]
    }

    let isLive = files.allSatisfy { $0.oldBytes == $0.newBytes }
    if isLive {
      // The key's group is no repair for a service that lacks it.
      files.removeAll(where: \.keepsAccess)
      if files.allSatisfy({ host.isReadableByService($0.path) }) { return }
    } else {
      changes += files.compactMap(\.backup)
    }
    changes += files.map(\.replacement)
    warnings = files.compactMap { $0.warning(keyGroup: host.layout.group) }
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
  let oldBytes: [UInt8]?
  private var backupAccess = FileContent.Access.service
  private var newAccess = FileContent.Access.service
  /// Why the file cannot keep its access, although it should.
  private var obstacle: String?

  init(_ path: String, with newBytes: [UInt8], keepsAccess: Bool, _ host: any Host)
    throws(CommandError)
  {
    self.path = path
    self.newBytes = newBytes
    self.keepsAccess = keepsAccess
    // The bytes and the access come from one opening, because a renewal's user can swap the file.
    let plain = keepsAccess ? host.plainFile(at: path) : nil
    oldBytes = if let plain { plain.bytes } else { try host.read(path) }
    guard keepsAccess, oldBytes != nil else { return }

    // A closed directory may protect a link's target, and with an ACL, the mode shows only the mask.
    guard let plain else {
      obstacle = "it was a symbolic link, or had an ACL"
      return
    }
    if !host.isRoot {
      obstacle = "this command does not run as root"
    } else if plain.owner == 0, plain.mode == 0o600 {
      // A renewal's user could rename such a file to the journal, which root would trust.
      obstacle = "it was root's, with mode 600"
    } else {
      backupAccess = .withoutACL(owner: plain.owner, group: plain.group, mode: plain.mode)
      newAccess = backupAccess
    }
  }

  /// A chain's file is often public. If it gets a key now, as when the new pair is in one file, it
  /// gets the access of the key's file too.
  mutating func protectKey(like keyFile: ReplacedFile) {
    guard newAccess != .service, let oldBytes else { return }
    guard containsPrivateKey(newBytes), !containsPrivateKey(oldBytes) else { return }
    newAccess = keyFile.newAccess
    if newAccess == .service { obstacle = "the new chain's file has a private key" }
  }

  var backup: FileChange? {
    oldBytes.map { .copy($0, to: path + "~", access: backupAccess, "keep \(path) as \(path)~") }
  }

  var replacement: FileChange { .copy(newBytes, to: path, access: newAccess, "install \(path)") }

  func warning(keyGroup: String) -> String? {
    guard let obstacle else { return nil }
    return "\(path) could not keep its owner, group and mode, because \(obstacle). It now has the "
      + "group \(keyGroup), which the service lacks: before a restart, add "
      + "SupplementaryGroups=\(keyGroup) to the unit, and run `systemctl daemon-reload`"
  }
}
