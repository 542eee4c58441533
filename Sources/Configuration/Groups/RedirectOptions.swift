import ArgumentParser
import Discovery

struct RedirectOptions: ParsableArguments {
  enum Target: String, CaseIterable {
    case node, ip, service, wan, lan
  }

  @Flag(name: [.customShort("S"), .long], help: "Redirect to https. (default: http)")
  var https = false

  @Flag(
    name: [.customShort("I"), .long],
    help: "Redirect to the node's IP address. (default: its node name in Consul)")
  var ip = false

  @Option(
    "Redirect to the node's name, its IP address, the service's address, or the address tagged wan "
      + "or lan in Consul. (default: node)")
  var target: Word<Target>?

  @Option(
    "Redirect to this URL, such as https://{node}.vault.example.com:{port}; {ip}, {address} and "
      + "{dc} are also substituted.", valueName: "url")
  var targetTemplate: String?

  @Option(
    "Redirect only to these hosts: CIDR blocks, or names in which * matches any characters but "
      + "dots, and ? one; a list. (default: all)", valueName: "host")
  var allowTarget: [String] = []

  /// The CLIs, Terraform's provider and Java refuse a redirect from https to http. Other clients
  /// follow it, and send the token in cleartext.
  @Flag(help: "Allow a TLS port to redirect to http, which exposes tokens on the network.")
  var allowDowngrade = false

  @Flag(
    help: """
      Redirect writes relayed by Vault Agent or Proxy, CLI snapshots, and streamed writes of \
      requests, aiohttp and vault-client-go, although these clients mishandle a redirect. (default: they get 421)
      """)
  var allowUnsafeRedirects = false

  func template() throws(DiscoveryError) -> TargetTemplate? {
    guard let url = targetTemplate else { return nil }
    let scheme = url.prefix { $0 != ":" }
    return try TargetTemplate(
      scheme.lowercased() + url[scheme.endIndex...].dropLast(url.hasSuffix("/") ? 1 : 0))
  }

  var chosenTarget: Target { target?.value ?? (ip ? .ip : .node) }

  func rule() throws(DiscoveryError) -> TargetRule {
    if targetTemplate != nil, target != nil || ip {
      throw .conflict(option: "--target-template", reason: "cannot be used with --target or --ip")
    }
    if ip, target != nil { throw .conflict(option: "--target", reason: "cannot be used with --ip") }
    if let template = try template() { return .template(template) }
    return switch chosenTarget {
    case .node: .node
    case .ip: .ip
    case .service: .service
    case .wan: .wan
    case .lan: .lan
    }
  }

  func targetGuard() throws(CommandError) -> TargetGuard {
    let allowed = try allowTarget.map { host throws(CommandError) in
      try CommandError.catching(value: host) { () throws(DiscoveryError) in try TargetPattern(host)
      }
    }
    return TargetGuard(
      allowed: allowed.isEmpty ? nil : allowed, localHosts: LocalHosts.current().names)
  }
}
