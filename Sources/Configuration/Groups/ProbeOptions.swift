import ArgumentParser
import Discovery
import Redirect

struct ProbeOptions: ParsableArguments {
  @Flag(
    help: """
      Probe each node that Consul lists, over verified TLS, and redirect only to one that reports \
      itself active.
      """)
  var verifyTarget = false

  /// The URLs should be the nodes' own listeners, because an agent or a proxy in between can hide
  /// for 5 s that a node is sealed.
  @Option(
    "Probe these Vault nodes instead of querying Consul; a list. A name with several addresses, "
      + "such as a headless service, is one node per address.", valueName: "url")
  var vaultAddr: [String] = []

  @Option(
    "Learn the active node from these URLs instead of querying Consul: any node, or a load balancer "
      + "in front of the nodes; a list.", valueName: "url")
  var vaultSeed: [String] = []

  @Option(
    "Redirect only to nodes with this cluster_id; recommended for production. (default: stay "
      + "with one cluster while the configured addresses lead to it)", valueName: "id")
  var clusterId: Tag?

  @Option("File with the CAs of the Vault nodes. (default: VAULT_CACERT, else the system's)")
  var vaultCacert: InputFile?

  @Option(
    "Interval between probes of a standby. The active node is probed every 20ms to 100ms, and "
      + "all nodes every 50ms to 250ms while none is active.")
  var probeInterval = TimeLimit(seconds: 1)

  @Option("Timeout of a probe.")
  var probeTimeout = TimeLimit(seconds: 2)

  func settings(_ environment: Environment) throws(DiscoveryError) -> ProbeSettings {
    let security = try OutboundSecurity.vault(
      environment: environment, authorityFile: vaultCacert?.path)
    // Refuse a server name with a port. Look at the variable itself, because `security` has already
    // dropped the port and any IPv6 brackets.
    let variables = ["BAO_TLS_SERVER_NAME", "VAULT_TLS_SERVER_NAME"]
    if let variable = variables.first(where: { environment[$0] != nil }),
      let name = environment[variable], name.contains(":"), !name.hasSuffix("]")
    {
      throw .invalid(option: variable, reason: "has a port, which no certificate names; remove it")
    }
    return ProbeSettings(
      security: security, interval: probeInterval.value, timeout: probeTimeout.value,
      clusterID: clusterId?.value)
  }

  /// The option that takes the place of Consul, with its URLs; nil if none does.
  var direct: (option: String, urls: [String])? {
    if !vaultAddr.isEmpty { return ("--vault-addr", vaultAddr) }
    if !vaultSeed.isEmpty { return ("--vault-seed", vaultSeed) }
    return nil
  }

  func nodeURLs(
    _ urls: [String], option: String, redirect: RedirectOptions, environment: Environment
  ) throws(CommandError) -> NodeURLs {
    try CommandError.catching { () throws(DiscoveryError) in
      try refusePasswords(in: urls, option: option)
    }
    let addresses = try urls.map { url throws(CommandError) in
      try CommandError.catching(value: url) { () throws(DiscoveryError) in
        try VaultAddress(url, option: option)
      }
    }
    // Without TLS, ignore Vault's variables. They all concern TLS, and may be set for other
    // programs.
    let usesTLS = !vaultSeed.isEmpty || addresses.contains { $0.target.scheme == .https }
    return try CommandError.catching { () throws(DiscoveryError) in
      try NodeURLs(
        addresses, option: option, template: redirect.template(),
        probes: settings(usesTLS ? environment : Environment([:])))
    }
  }
}
