import Discovery
import TLS

extension Settings {
  /// What the daemon runs with, whether it was given or is the default. Only for a comparison: `60`
  /// and `1m` have the same text here.
  package func effectiveValues(of key: OptionKey) -> [String] {
    guard let options = try? Options(assigning: all) else { return values(of: key) }
    return switch key {
    // These are no declared flags, and have no default.
    case .consulHostPort, .help: values(of: key)
    // These defaults depend on other flags.
    case .target, .ip: ["\(options.redirect.chosenTarget)", options.redirect.targetTemplate ?? ""]
    case .select: ["\(options.consul.selector)"]
    case .tlsMin: [options.tls.policy.minimumVersion.label]
    default: options.canonicalTexts(of: key)
    }
  }
}

extension DaemonConfiguration {
  /// Whether this configuration, which lacks the variable, already does what this value asks for.
  package func isDefault(_ value: String, of variable: String) -> Bool {
    guard let isOn = try? Environment([variable: value]).flag(variable) else { return false }
    switch variable {
    case "VAULT_SKIP_VERIFY", "BAO_SKIP_VERIFY": return !isOn
    case "CONSUL_HTTP_SSL_VERIFY": return isOn
    case "CONSUL_HTTP_SSL":
      guard isOn, case .consul(let consul) = discovery.source else { return !isOn }
      return consul.access.endpoints.allSatisfy(\.usesTLS)
    default: return false
    }
  }
}
