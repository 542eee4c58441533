import Discovery

/// A setting that a variable of the Consul and Vault CLIs can give, with all of its spellings.
package struct ClientSetting: Sendable {
  fileprivate enum Use { case consul, probes, probesOrTLS }

  /// It outranks the variables.
  package var flag: OptionKey?
  /// The first one that is set wins.
  package let variables: [String]
  fileprivate let use: Use
  /// The variable of another setting that makes this one needless.
  fileprivate var unless: String?

  package static let all: [ClientSetting] = {
    let shared = ["CLIENT_CERT", "CLIENT_KEY", "TLS_SERVER_NAME"]
    let consul = (shared + ["HTTP_AUTH", "HTTP_SSL", "HTTP_SSL_VERIFY", "HTTP_TOKEN_FILE"]).map {
      ClientSetting(variables: ["CONSUL_" + $0], use: .consul)
    }
    let vault = (shared + ["SKIP_VERIFY"]).map {
      ClientSetting(variables: ["BAO_" + $0, "VAULT_" + $0], use: .probes)
    }
    return consul + vault + [
      // No spelling of the token's file: an admin's own token, left in a shell, must not replace it.
      ClientSetting(
        variables: ["CONSUL_HTTP_TOKEN"], use: .consul, unless: "CONSUL_HTTP_TOKEN_FILE"),
      ClientSetting(variables: AuthoritySource.consulVariables, use: .consul),
      ClientSetting(flag: .consulHostPort, variables: ["CONSUL_HTTP_ADDR"], use: .consul),
      ClientSetting(flag: .namespace, variables: ["CONSUL_NAMESPACE"], use: .consul),
      ClientSetting(flag: .partition, variables: ["CONSUL_PARTITION"], use: .consul),
      // These CAs also decide whether a new certificate is reloaded.
      ClientSetting(
        flag: .vaultCacert, variables: AuthoritySource.vaultVariables, use: .probesOrTLS),
    ]
  }()
}

/// The variables of the Consul and Vault CLIs, which the daemon reads too.
extension DaemonConfiguration {
  package static let secretVariables = ["CONSUL_HTTP_AUTH", "CONSUL_HTTP_TOKEN"]

  /// All that some configuration reads.
  package static let clientVariableNames = ClientSetting.all.flatMap(\.variables)

  /// Those that are in effect.
  package var clientVariables: [(name: String, value: String)] {
    clientVariables(among: settings.environment)
  }

  /// Those that would be in effect with the same flags, and these variables.
  package func clientVariables(among variables: [String: String]) -> [(name: String, value: String)]
  {
    let environment = Environment(variables)
    let names = ClientSetting.all.filter(uses).compactMap { setting -> String? in
      if let flag = setting.flag, settings[flag] != nil { return nil }
      if let other = setting.unless, environment[other] != nil { return nil }
      // As for `bao`, even an empty BAO_SKIP_VERIFY hides Vault's variable.
      return setting.variables.first {
        $0 == "BAO_SKIP_VERIFY" ? environment.has($0) : environment[$0] != nil
      }
    }
    return names.sorted().compactMap { name in environment[name].map { (name, $0) } }
  }

  private func uses(_ setting: ClientSetting) -> Bool {
    switch setting.use {
    case .consul: consulHostPort != nil
    case .probes: probesNodes
    case .probesOrTLS: probesNodes || tls != nil
    }
  }
}
