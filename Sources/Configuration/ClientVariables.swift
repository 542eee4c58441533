import Discovery

/// The variables of the Consul and Vault CLIs, which the daemon reads too.
extension DaemonConfiguration {
  package static let secretVariables = ["CONSUL_HTTP_AUTH", "CONSUL_HTTP_TOKEN"]

  /// The ends of the names that all three CLIs have, and that no other setting outranks.
  private static let sharedEnds = ["CLIENT_CERT", "CLIENT_KEY", "TLS_SERVER_NAME"]

  /// All that some configuration reads.
  package static var clientVariableNames: [String] {
    let consul = [
      "CACERT", "CAPATH", "HTTP_ADDR", "HTTP_AUTH", "HTTP_SSL", "HTTP_SSL_VERIFY", "HTTP_TOKEN",
      "HTTP_TOKEN_FILE", "NAMESPACE", "PARTITION",
    ]
    let vault = ["CACERT", "CACERT_BYTES", "CAPATH", "SKIP_VERIFY"]
    return (sharedEnds + consul).map { "CONSUL_" + $0 }
      + (sharedEnds + vault).flatMap { ["VAULT_" + $0, "BAO_" + $0] }
  }

  /// Those that are in effect.
  package var clientVariables: [(name: String, value: String)] {
    clientVariables(among: settings.environment)
  }

  /// Those that would be in effect with the same flags, and these variables.
  package func clientVariables(among variables: [String: String]) -> [(name: String, value: String)]
  {
    let environment = Environment(variables)
    func first(_ names: String...) -> String? { names.first { environment[$0] != nil } }
    func unless(_ key: OptionKey, _ name: String?) -> String? { settings[key] == nil ? name : nil }
    func vault(_ end: String) -> String? { first("BAO_" + end, "VAULT_" + end) }
    let shared = Self.sharedEnds
    var names: [String?] = []
    if consulHostPort != nil {
      names += (shared + ["HTTP_AUTH", "HTTP_SSL", "HTTP_SSL_VERIFY"]).map { "CONSUL_" + $0 }
      names += [
        first("CONSUL_CACERT", "CONSUL_CAPATH"),
        first("CONSUL_HTTP_TOKEN_FILE", "CONSUL_HTTP_TOKEN"),
        unless(.consulHostPort, "CONSUL_HTTP_ADDR"),
        unless(.namespace, "CONSUL_NAMESPACE"), unless(.partition, "CONSUL_PARTITION"),
      ]
    }
    if probesNodes {
      names += shared.map(vault)
      names.append(environment.has("BAO_SKIP_VERIFY") ? "BAO_SKIP_VERIFY" : "VAULT_SKIP_VERIFY")
    }
    // These CAs also decide whether a new certificate is reloaded.
    if probesNodes || tls != nil {
      names.append(unless(.vaultCacert, try? AuthoritySource.vault(environment, file: nil)?.name))
    }
    return names.compactMap(\.self).sorted().compactMap { name in
      environment[name].map { (name, $0) }
    }
  }
}
