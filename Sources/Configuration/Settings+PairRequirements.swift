import Discovery
package import TLS

/// What the service's settings require of a pair. This avoids `DaemonConfiguration`, which fails if
/// the settings are invalid or name unreadable files. A renewal must be checked even then.
extension Settings {
  /// The requirements for the pair whose chain is at `path`. Invalid settings count as absent.
  ///
  /// - Parameter resolve: gives a path without links, or nil for a missing file.
  package func requirements(ofPairAt path: String, resolve: (String) -> String?) -> PairRequirements
  {
    var settings = self
    let policy = (try? Options(&settings))?.tls.policy ?? .intermediate
    return PairRequirements(
      policy: policy, knownRoots: vaultAuthorities,
      isClientCertificate: presentsPair(at: path, resolve: resolve))
  }

  /// Whether the service presents the pair whose chain is at `path` to Consul or the nodes.
  package func presentsPair(at path: String, resolve: (String) -> String?) -> Bool {
    resolve(path).map(clientCertificatePaths.map(resolve).contains) ?? false
  }

  /// The CAs of the Vault nodes; nil for the system's.
  package var vaultAuthorities: ServerAuthorities? {
    let source = try? AuthoritySource.vault(
      Environment(environment), file: self[.vaultCacert]?.value)
    return switch source?.authorities {
    case .file(let path): .file(context.resolve(path))
    case .tree(let path): .tree(context.resolve(path))
    case let other: other
    }
  }

  private var clientCertificatePaths: [String] {
    let variables = Environment(environment)
    let usesConsul = self[.vaultAddr] == nil && self[.vaultSeed] == nil
    var paths = usesConsul ? [variables["CONSUL_CLIENT_CERT"]] : []
    if !usesConsul || self[.verifyTarget] != nil {
      paths.append(variables["BAO_CLIENT_CERT"] ?? variables["VAULT_CLIENT_CERT"])
    }
    return paths.compactMap(\.self).map(context.resolve)
  }
}
