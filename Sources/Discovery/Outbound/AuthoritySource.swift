package import TLS

/// The option or variable that names the trusted CAs. The first one that is set wins, in the order
/// of the Vault and Consul CLIs.
///
/// A `_CAPATH` is a file, or a directory whose files and subdirectories are all read.
package struct AuthoritySource: Hashable, Sendable {
  package let name: String
  package let authorities: ServerAuthorities

  /// The CAs of the Vault nodes, for probes and for the verdict on our own certificate. Nil for the
  /// system's.
  ///
  /// - Parameter file: `--vault-cacert`.
  package static func vault(
    _ environment: Environment, file: String?
  ) throws(DiscoveryError) -> AuthoritySource? {
    if let file { return AuthoritySource(name: "--vault-cacert", authorities: .file(file)) }
    return try first(
      in: environment, file: environment.vaultVariable("CACERT"),
      text: environment.vaultVariable("CACERT_BYTES"),
      directory: environment.vaultVariable("CAPATH"))
  }

  static func consul(_ environment: Environment) throws(DiscoveryError) -> AuthoritySource? {
    try first(in: environment, file: "CONSUL_CACERT", text: nil, directory: "CONSUL_CAPATH")
  }

  private static func first(
    in environment: Environment, file: String, text: String?, directory: String
  ) throws(DiscoveryError) -> AuthoritySource? {
    if let path = try environment.path(file) {
      return AuthoritySource(name: file, authorities: .file(path))
    }
    if let text, let pem = environment[text] {
      return AuthoritySource(name: text, authorities: .pem(pem))
    }
    return try environment.path(directory).map {
      AuthoritySource(name: directory, authorities: .tree($0))
    }
  }
}

extension Environment {
  /// OpenBao's name for a variable, such as `BAO_CACERT`, if that is set, and otherwise Vault's. An
  /// empty BAO_CACERT must not widen the trust to the system's CAs.
  func vaultVariable(_ end: String) -> String {
    self["BAO_" + end] != nil ? "BAO_" + end : "VAULT_" + end
  }
}
