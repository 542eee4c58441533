import Discovery
import Redirect

extension DiscoveryConfiguration {
  init(_ options: Options, environment: Environment) throws(CommandError) {
    let targets = try options.redirect.targetGuard()
    let source: Source
    let probes = options.probes
    if let (option, urls) = probes.direct {
      if options.consul.consulHostPort != nil {
        // Under systemd, which sets `INVOCATION_ID`, Consul's address may come from the unit's
        // default `OPTIONS=`. The operator may never have seen that default, so the remedy names
        // it.
        let remedy =
          environment["INVOCATION_ID"] == nil
          ? "remove one of them"
          : "the unit's default OPTIONS= has one; set OPTIONS= without it in the unit's "
            + "EnvironmentFile= (see `systemctl cat vault-redirector`)"
        throw .conflict(
          option, "cannot be used with Consul's address (CONSUL_HOST_PORT): \(remedy)")
      }
      guard probes.vaultAddr.isEmpty || probes.vaultSeed.isEmpty else {
        throw .conflict(
          OptionKey.vaultSeed.name, "cannot be used with --vault-addr: remove one of them")
      }
      let urls = try probes.nodeURLs(
        urls, option: option, redirect: options.redirect, environment: environment)
      // With seeds, the leader's scheme is not known yet, so `requiresHTTPS` tells discovery to
      // reject an http leader later.
      let isTLS = !options.tls.certPath.isEmpty && !options.redirect.allowDowngrade
      let requiresHTTPS = urls.template == nil && (options.redirect.https || isTLS)
      source = probes.vaultSeed.isEmpty ? .nodes(urls) : .seeds(urls, requiresHTTPS: requiresHTTPS)
    } else {
      source = try CommandError.catching { () throws(DiscoveryError) in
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

extension Settings {
  /// A digest of the options that decide which nodes are found, and by which URLs. The state file
  /// stores the digest, because state that was saved with other options could name a node of
  /// another cluster. So the algorithm (64-bit FNV-1a) is part of that file's format.
  func discoveryDigest(_ options: Options, _ environment: Environment) -> String {
    let flags: [OptionKey] = [
      .consulHostPort, .vaultAddr, .vaultSeed, .service, .datacenter,
      .namespace, .partition, .requireTag, .target, .targetTemplate, .ip,
      .https,
    ]
    var lines = all.filter { flags.contains($0.key) && !$0.isOff }.map {
      "\($0.key)=\($0.value ?? "")"
    }
    let variables: [(OptionKey, String)] = [
      (.consulHostPort, "CONSUL_HTTP_ADDR"), (.namespace, "CONSUL_NAMESPACE"),
      (.partition, "CONSUL_PARTITION"),
    ]
    for (flag, name) in variables where options.probes.direct == nil && self[flag] == nil {
      if let value = environment[name] { lines.append("\(flag)=\(value)") }
    }
    let digest = lines.sorted().joined(separator: "\n").utf8.reduce(UInt64(0xcbf2_9ce4_8422_2325)) {
      ($0 ^ UInt64($1)) &* 0x100_0000_01b3
    }
    return String(digest, radix: 16)
  }
}
