import Discovery

/// A setting that an environment variable of the Consul or Vault CLI can give.
package struct ClientSetting: Sendable {
  fileprivate enum Use { case consul, probes, probesOrTLS }

  /// The flag that overrides the variables; nil if there is none.
  package var flag: OptionKey?
  /// The setting's variables. The first that is set wins.
  package let variables: [String]
  fileprivate let use: Use
  /// The variable of another setting that overrides this setting; nil if there is none.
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
      // List the token apart from the token file. The setup command treats the variables of one
      // setting as interchangeable, so a token left in an admin's shell could otherwise replace the
      // configured file.
      ClientSetting(
        variables: ["CONSUL_HTTP_TOKEN"], use: .consul, unless: "CONSUL_HTTP_TOKEN_FILE"),
      ClientSetting(variables: AuthoritySource.consulVariables, use: .consul),
      ClientSetting(flag: .consulHostPort, variables: ["CONSUL_HTTP_ADDR"], use: .consul),
      ClientSetting(flag: .namespace, variables: ["CONSUL_NAMESPACE"], use: .consul),
      ClientSetting(flag: .partition, variables: ["CONSUL_PARTITION"], use: .consul),
      // Used even without probes: these CAs also help to verify a reloaded certificate.
      ClientSetting(
        flag: .vaultCacert, variables: AuthoritySource.vaultVariables, use: .probesOrTLS),
    ]
  }()
}

/// The variables of the Consul and Vault CLIs, which the daemon reads too.
extension DaemonConfiguration {
  package static let secretVariables = ["CONSUL_HTTP_AUTH", "CONSUL_HTTP_TOKEN"]

  package static let clientVariableNames = ClientSetting.all.flatMap(\.variables)

  /// The variables that are in effect.
  package var clientVariables: [(name: String, value: String)] {
    clientVariables(among: settings.environment)
  }

  /// Which of `variables` would be in effect with this configuration's flags.
  package func clientVariables(among variables: [String: String]) -> [(name: String, value: String)]
  {
    let environment = Environment(variables)
    let names = ClientSetting.all.filter(uses).compactMap { setting -> String? in
      if let flag = setting.flag, settings[flag] != nil { return nil }
      if let other = setting.unless, environment[other] != nil { return nil }
      // As in the `bao` CLI, even an empty BAO_SKIP_VERIFY hides VAULT_SKIP_VERIFY.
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
