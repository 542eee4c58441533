import Discovery
import Redirect

extension DiscoveryConfiguration {
  init(_ options: Options, environment: Environment) throws(StartupError) {
    let targets = try options.redirect.targetGuard()
    let source: Source
    if options.probes.vaultAddr.isEmpty {
      source = try StartupError.catching { () throws(DiscoveryError) in
        .consul(
          try options.consul.source(
            redirect: options.redirect, probes: options.probes, environment: environment))
      }
    } else if options.consul.consulHostPort != nil {
      throw .usage("--vault-addr", "cannot be used with CONSUL_HOST_PORT: remove one of them")
    } else {
      source = .vault(
        try options.probes.source(redirect: options.redirect, environment: environment))
    }
    self.init(
      source: source, staleLimit: options.failover.effectiveStaleLimit,
      vanishGrace: options.failover.vanishGrace.value, targets: targets, version: Version.number)
  }

  var redirectsToHTTPS: Bool {
    switch source {
    case .consul(let consul): consul.rules.sendsToHTTPS
    case .vault(let nodes):
      nodes.template.map { $0.scheme == .https }
        ?? nodes.addresses.allSatisfy { $0.target.scheme == .https }
    }
  }
}
