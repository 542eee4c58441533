import Configuration
import Sys
import TLS

/// The files of one pair that the service reads. They may be one file.
struct CertificateSlot: Equatable {
  let chain: String
  let key: String

  /// The slot that a new certificate is meant for: the only one, or that with its type of key.
  ///
  /// - Parameter keyType: nil if the new certificate cannot be read, which a later check reports.
  static func choose(
    for keyType: String?, in invocation: Invocation, layout: Layout
  ) throws(StartupError) -> CertificateSlot {
    let standard = CertificateSlot(chain: layout.chainPath, key: layout.keyPath)
    let settings = invocation.settings
    let chains = settings.values(of: .certPath)
    let keys = settings[.keyPath] == nil ? chains : settings.values(of: .keyPath)
    let slots = zip(chains, keys).map(CertificateSlot.init)
    if invocation.isEstimate || slots.isEmpty { return standard }

    func liveType(_ slot: CertificateSlot) -> String? {
      CertificateFacts.ofLeaf(in: slot.chain)?.keyType
    }
    var meant: CertificateSlot? = slots[0]
    if slots.count > 1, let keyType {
      meant = slots.first { liveType($0) == keyType } ?? slots.first { liveType($0) == nil }
    }
    guard let meant else {
      throw StartupError(
        exitCode: .configuration,
        message: "the service has \(slots.count) certificates, and none with a key of type "
          + "\(keyType ?? ""); to change their types, run vault-redirector-setup")
    }
    return CertificateSlot(
      chain: try destination(of: meant.chain, standard: standard.chain, layout),
      key: try destination(of: meant.key, standard: standard.key, layout))
  }

  private static func destination(
    of path: String, standard: String, _ layout: Layout
  ) throws(StartupError) -> String {
    // systemd has copied it there from a file that only the unit names.
    if path.hasPrefix(Invocation.credentialsDirectory + "/") { return standard }
    func isInside(_ path: String) -> Bool {
      guard let parent = resolvedPath(parentDirectory(of: path)),
        let directory = resolvedPath(layout.directory)
      else { return false }
      return (parent + "/").hasPrefix(directory + "/")
    }
    if isInside(path) { return path }
    if let target = resolvedPath(path), isInside(target) { return target }
    throw StartupError(
      exitCode: .configuration,
      message: "the service reads \(redacted(path)), and this command writes only in "
        + "\(layout.directory); replace that file yourself, or give the pair to "
        + "vault-redirector-setup")
  }

  /// Replaces the files, and keeps the previous pair as `FILE~`. Empty if this pair is live, so that
  /// a repeated command does not overwrite the previous one.
  func changes(
    chain newChain: [UInt8], key newKey: [UInt8], on host: any Host
  ) throws(StartupError) -> [FileChange] {
    var files = [(path: key, bytes: newKey), (path: chain, bytes: newChain)]
    if chain == key {
      let newline = UInt8(ascii: "\n")
      let separator = newChain.last == newline ? [] : [newline]
      files = [(chain, newChain == newKey ? newChain : newChain + separator + newKey)]
    }
    let live = try files.map { file throws(StartupError) in try host.read(file.path) }
    let isLive = live == files.map(\.bytes)
    if isLive, files.allSatisfy({ host.isReadableByService($0.path) }) { return [] }

    var changes: [FileChange] = []
    for case (let file, let previous?) in zip(files, live) where !isLive {
      changes.append(.copy(previous, to: file.path + "~", "keep \(file.path) as \(file.path)~"))
    }
    return changes + files.map { .copy($0.bytes, to: $0.path, "install \($0.path)") }
  }
}

extension FileChange {
  /// A file that only the service's group can read.
  static func copy(_ bytes: [UInt8], to path: String, _ action: String) -> FileChange {
    FileChange(path: path, content: FileContent(bytes: bytes, access: .service), action: action)
  }
}
