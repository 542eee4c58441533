import Discovery
import TLS

extension Settings {
  /// An option's values as the daemon uses them, whether given or default. The texts are
  /// normalised, and meant only for comparisons: `60` and `1m` give the same text.
  package func effectiveValues(of key: OptionKey) -> [String] {
    guard let options = try? Options(assigning: all) else { return values(of: key) }
    return switch key {
    // These two are not declared as flags in `Options`, and have no default.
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
  /// Whether setting `variable` to `value` is known to change nothing. Call this on a configuration
  /// in which the variable is not set.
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
