import Configuration
import Discovery
import TLS

/// The kinds of file that the setup command can copy into the service's directory. "Authorities"
/// are CA files, and `otherPair` is the second certificate and its key.
///
/// A sync judges the source files in the order of these cases. CAs must come before pairs, so that
/// a new root and a chain that needs it can be installed together.
enum FileKind: CaseIterable {
  case vaultAuthorities, consulAuthorities, clientAuthorities, consulToken, pair, otherPair

  /// The kind of file that this flag or variable names. Nil for anything but a CA file or the
  /// token.
  init?(namedBy name: String) {
    switch name {
    case "--vault-cacert", "VAULT_CACERT", "BAO_CACERT": self = .vaultAuthorities
    case "CONSUL_CACERT": self = .consulAuthorities
    case "--client-ca": self = .clientAuthorities
    case "CONSUL_HTTP_TOKEN_FILE": self = .consulToken
    default: return nil
    }
  }

  /// For each file, the name of the installed copy and the variable that records the path of its
  /// source file.
  ///
  /// The variables avoid the prefix `VAULT_REDIRECTOR_`. The daemon rejects unknown variables with
  /// that prefix, so an earlier release would not start after a downgrade.
  private var files: [(name: String, variable: String)] {
    switch self {
    case .vaultAuthorities: [("ca.pem", "REDIRECTOR_CA_SOURCE")]
    case .consulAuthorities: [("consul-ca.pem", "REDIRECTOR_CONSUL_CA_SOURCE")]
    case .clientAuthorities: [("client-ca.pem", "REDIRECTOR_CLIENT_CA_SOURCE")]
    case .consulToken: [("consul-token", "REDIRECTOR_CONSUL_TOKEN_SOURCE")]
    case .pair: [("chain.pem", "REDIRECTOR_CERT_SOURCE"), ("key.pem", "REDIRECTOR_KEY_SOURCE")]
    case .otherPair:
      [
        ("other-chain.pem", "REDIRECTOR_OTHER_CERT_SOURCE"),
        ("other-key.pem", "REDIRECTOR_OTHER_KEY_SOURCE"),
      ]
    }
  }

  static let pairs = [pair, otherPair]
  static let authorities = [vaultAuthorities, consulAuthorities, clientAuthorities]

  /// The bytes to install for a source file. A CA file loses any private keys, and other files are
  /// copied whole.
  func content(from file: NamedBytes) throws(TLSError) -> [UInt8] {
    Self.authorities.contains(self) ? try authoritiesWithoutKeys(in: file) : file.bytes
  }

  /// The reasons why the service could not load these files.
  ///
  /// - Parameter files: One entry per file, in the order of `paths(in:)`. Nil stands for a missing
  ///   file, which is not reported.
  func loadErrors(in files: [NamedBytes?]) -> [TLSError] {
    if Self.pairs.contains(self) { return TLS.loadErrors(chain: files[0], key: files[1]) }
    guard let file = files[0] else { return [] }
    if Self.authorities.contains(self) {
      return TLS.loadErrors(authorities: file, verifiesClients: self == .clientAuthorities)
    }
    guard let reason = ConsulAccess.whyUnusable(tokenFile: file.bytes) else { return [] }
    return [.unusable(path: file.name, reason: reason)]
  }

  var sourceVariables: [String] { files.map(\.variable) }

  /// The paths of the installed copies. For a pair, the chain comes before the key.
  func paths(in layout: Layout) -> [String] { files.map { "\(layout.directory)/\($0.name)" } }

  /// Whether the service's settings name this installed copy. False if, for example, the operator
  /// has edited the settings to name other files.
  func isConfigured(with settings: Settings, _ environment: [String: String], _ layout: Layout)
    -> Bool
  {
    let paths = paths(in: layout)
    switch self {
    case .vaultAuthorities: return settings.vaultAuthorities == .file(paths[0])
    case .consulAuthorities: return environment["CONSUL_CACERT"] == paths[0]
    case .clientAuthorities: return settings.values(of: .clientCa) == paths
    case .consulToken: return environment["CONSUL_HTTP_TOKEN_FILE"] == paths[0]
    case .pair, .otherPair: return settings.pairs.map(\.paths).contains(paths)
    }
  }
}
