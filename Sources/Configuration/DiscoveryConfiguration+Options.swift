import Discovery
import Redirect

extension DiscoveryConfiguration {
  init(_ options: Options, environment: Environment) throws(StartupError) {
    let targets = try options.redirect.targetGuard()
    let source: Source
    let probes = options.probes
    if let (option, urls) = probes.direct {
      guard options.consul.consulHostPort == nil else {
        throw .usage(option, "cannot be used with CONSUL_HOST_PORT: remove one of them")
      }
      guard probes.vaultAddr.isEmpty || probes.vaultSeed.isEmpty else {
        throw .usage("--vault-seed", "cannot be used with --vault-addr: remove one of them")
      }
      let urls = try probes.nodeURLs(
        urls, option: option, redirect: options.redirect, environment: environment)
      // The leader's scheme is not known before the start, so the downgrade check comes later.
      let isTLS = !options.tls.certPath.isEmpty && !options.redirect.allowDowngrade
      let requiresHTTPS = urls.template == nil && (options.redirect.https || isTLS)
      source = probes.vaultSeed.isEmpty ? .nodes(urls) : .seeds(urls, requiresHTTPS: requiresHTTPS)
    } else {
      source = try StartupError.catching { () throws(DiscoveryError) in
        .consul(
          try options.consul.source(
            redirect: options.redirect, probes: probes, environment: environment))
      }
    }
    self.init(
      source: source, staleLimit: options.failover.effectiveStaleLimit,
      vanishGrace: options.failover.vanishGrace.value, targets: targets, version: Version.number)
  }

  var redirectsToHTTPS: Bool {
    switch source {
    case .consul(let consul): consul.rules.sendsToHTTPS
    case .seeds(let seeds, let requiresHTTPS):
      seeds.template.map { $0.scheme == .https } ?? requiresHTTPS
    case .nodes(let nodes):
      nodes.template.map { $0.scheme == .https }
        ?? nodes.addresses.allSatisfy { $0.target.scheme == .https }
    }
  }
}
