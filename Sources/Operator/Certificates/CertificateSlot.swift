import Configuration
import Sys
import TLS

/// The paths of one pair that the service reads. The chain and the key may share a file.
///
/// The install command takes the paths from the first of these that names any:
///
/// 1. The unit and its drop-ins, as systemd has loaded them.
/// 2. The environment file.
/// 3. The setup command's fixed paths, `Layout.slots`.
///
/// A relative path starts at the unit's `WorkingDirectory=`, or at `/` if that is unset.
struct CertificateSlot: Equatable {
  let chain: String
  let key: String
  /// Whether the service gets the file through `LoadCredential=`. systemd copies a credential when
  /// the service starts, so a change needs a restart.
  var isChainCredential = false
  var isKeyCredential = false

  var paths: [String] { [chain, key] }
  var files: String { chain == key ? chain : "\(chain) and \(key)" }

  /// The slot in which to install a new certificate. If the service has several, this is the slot
  /// with the same key type, or else a slot without a readable certificate.
  ///
  /// - Parameters:
  ///   - keyType: Nil if the new certificate cannot be read, which a later check reports.
  ///   - settings: The service's settings, or nil if they cannot be read. If no certificate is
  ///     known from the settings, the setup command's fixed paths are used.
  static func choose(
    for keyType: String?, in settings: Settings?, on host: any Host
  ) throws(CommandError) -> CertificateSlot {
    var slots: [CertificateSlot] = []
    if let settings { slots = try configured(in: settings, on: host) }
    if slots.isEmpty {
      let fixed = host.layout.slots
      slots = [fixed[0]] + fixed.dropFirst().filter { host.exists($0.chain) }
    }
    var meant: CertificateSlot? = slots[0]
    if slots.count > 1, let keyType {
      let installedTypes = slots.map { host.keyType(ofChainAt: $0.chain) }
      meant = (installedTypes.firstIndex(of: keyType) ?? installedTypes.firstIndex(of: nil)).map {
        slots[$0]
      }
    }
    guard let meant else {
      throw CommandError(
        exitCode: .configuration,
        message: "the service has \(slots.count) certificates, and none with a key of type "
          + "\(keyType ?? ""); to change their types, give all pairs to `\(UpdateRemedy.command)`")
    }
    if settings == nil, let missing = [meant.chain, meant.key].first(where: { !host.exists($0) }) {
      throw CommandError(
        exitCode: .configuration,
        message: "\(missing) is missing, so the service may read other files; run this as root, or "
          + "move the token from the environment file to CONSUL_HTTP_TOKEN_FILE")
    }
    return CertificateSlot(
      chain: try destination(of: meant.chain, on: host),
      key: try destination(of: meant.key, on: host),
      isChainCredential: meant.isChainCredential, isKeyCredential: meant.isKeyCredential)
  }

  /// The slots that the settings name. A path under /run/credentials is replaced by the file that
  /// systemd loads the credential from, if that file is known.
  private static func configured(
    in settings: Settings, on host: any Host
  ) throws(CommandError) -> [CertificateSlot] {
    let pairs = settings.pairs
    let credentials =
      pairs.flatMap(\.paths).contains(where: Credentials.isCopy) ? try Credentials(on: host) : nil
    func credentialSource(_ path: String) -> String {
      Credentials.isCopy(path) ? credentials?.source(of: path) ?? path : path
    }
    return pairs.map { pair in
      CertificateSlot(
        chain: credentialSource(pair.chain), key: credentialSource(pair.key),
        isChainCredential: Credentials.isCopy(pair.chain),
        isKeyCredential: Credentials.isCopy(pair.key))
    }
  }

  /// The path at which to write the file that the service reads at `path`. Links to directories are
  /// resolved here, because root refuses to write through a link that another user could have made.
  ///
  /// - Throws: If the file is outside /etc/vault-redirector.
  private static func destination(of path: String, on host: any Host) throws(CommandError) -> String
  {
    func pathInside(_ path: String) -> String? {
      guard let parent = host.resolvedPath(parentDirectory(of: path)),
        let directory = host.resolvedPath(host.layout.directory),
        (parent + "/").hasPrefix(directory + "/")
      else { return nil }
      return "\(host.layout.directory)\(parent.dropFirst(directory.count))/\(fileName(of: path))"
    }
    if let inside = pathInside(path) ?? host.resolvedPath(path).flatMap(pathInside) {
      return inside
    }
    var problem = "\(redacted(path)), and this command writes only in \(host.layout.directory)"
    if Credentials.isCopy(path) {
      problem =
        "the credential \(redacted(fileName(of: path))), whose source is encrypted, is missing, "
        + "is not a path in the unit's LoadCredential=, or cannot be examined by this user"
    } else if host.resolvedPath(parentDirectory(of: path)) == nil {
      problem = "\(redacted(path)), whose directory is missing or closed to this user"
    }
    throw CommandError(
      exitCode: .configuration,
      message: "the service reads \(problem); replace that file yourself, or give the pair to "
        + "vault-redirector-setup")
  }
}

extension Settings {
  /// The slots of `--cert-path` and `--key-path`, with no link or credential resolved. Without
  /// `--key-path`, each key is in its chain's file.
  var pairs: [CertificateSlot] {
    let chains = values(of: .certPath)
    let keys = self[.keyPath] == nil ? chains : values(of: .keyPath)
    return zip(chains, keys).map { CertificateSlot(chain: $0, key: $1) }
  }
}
