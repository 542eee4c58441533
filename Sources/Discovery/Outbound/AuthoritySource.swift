package import TLS

/// The option or variable that names the trusted CAs. If several are set, the precedence is that of
/// the Vault and Consul CLIs.
///
/// A `_CAPATH` is a file, or a directory whose files and subdirectories are all read.
package struct AuthoritySource: Hashable, Sendable {
  package let name: String
  package let authorities: ServerAuthorities

  /// The variables for the nodes' CAs, in order of precedence. An empty variable counts as unset,
  /// so that an empty `BAO_CACERT` does not hide `VAULT_CACERT` and leave the system's CAs trusted.
  package static let vaultVariables = ["CACERT", "CACERT_BYTES", "CAPATH"].flatMap {
    ["BAO_" + $0, "VAULT_" + $0]
  }
  package static let consulVariables = ["CONSUL_CACERT", "CONSUL_CAPATH"]

  /// The CAs of the Vault nodes, for probes and for checking the redirector's own certificate. Nil
  /// means the system's CAs.
  ///
  /// - Parameter file: `--vault-cacert`.
  package static func vault(
    _ environment: Environment, file: String?
  ) throws(DiscoveryError) -> AuthoritySource? {
    if let file { return AuthoritySource(name: "--vault-cacert", authorities: .file(file)) }
    return try first(of: vaultVariables, in: environment)
  }

  static func consul(_ environment: Environment) throws(DiscoveryError) -> AuthoritySource? {
    try first(of: consulVariables, in: environment)
  }

  private static func first(of names: [String], in environment: Environment)
    throws(DiscoveryError) -> AuthoritySource?
  {
    guard let name = names.first(where: { environment[$0] != nil }) else { return nil }
    if name.hasSuffix("_BYTES") {
      return environment[name].map { AuthoritySource(name: name, authorities: .pem($0)) }
    }
    return try environment.path(name).map { path in
      AuthoritySource(
        name: name, authorities: name.hasSuffix("_CAPATH") ? .tree(path) : .file(path))
    }
  }
}

extension Environment {
  /// The name of the variable with this suffix: `BAO_…` if that is set, and otherwise `VAULT_…`.
  func vaultVariable(_ end: String) -> String {
    self["BAO_" + end] != nil ? "BAO_" + end : "VAULT_" + end
  }
}
