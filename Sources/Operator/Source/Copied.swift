import Configuration
import Discovery
import TLS

/// What set-up can copy into the service's directory. The CAs come before the pairs, so that one
/// overwrite can bring a new root and its chain.
enum Copied: CaseIterable {
  case vaultAuthorities, consulAuthorities, clientAuthorities, consulToken, pair, otherPair

  /// The single file that a flag or a variable names; nil if set-up never copies that file.
  init?(namedBy name: String) {
    switch name {
    case "--vault-cacert", "VAULT_CACERT", "BAO_CACERT": self = .vaultAuthorities
    case "CONSUL_CACERT": self = .consulAuthorities
    case "--client-ca": self = .clientAuthorities
    case "CONSUL_HTTP_TOKEN_FILE": self = .consulToken
    default: return nil
    }
  }

  /// For each file, the name of its copy, and the variable with its source. The variables lack the
  /// prefix `VAULT_REDIRECTOR_`, with which a rollback would fail to start.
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

  /// What the copy gets of one of the source's files.
  func content(from file: NamedBytes) throws(TLSError) -> [UInt8] {
    Self.authorities.contains(self) ? try authoritiesWithoutKeys(in: file) : file.bytes
  }

  /// Why the service could not load this content.
  ///
  /// - Parameter files: nil for a missing file, which gives no error.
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

  /// A pair's chain comes first.
  func paths(in layout: Layout) -> [String] { files.map { "\(layout.directory)/\($0.name)" } }

  /// An edit may have given the service other files.
  func isRead(with settings: Settings, _ environment: [String: String], _ layout: Layout) -> Bool {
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
