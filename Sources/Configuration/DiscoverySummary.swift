import Discovery
import Redirect
import Sys

extension DiscoveryConfiguration {
  /// The settings in effect, for `--check-config`. It shows a token's origin, but not the token.
  func summary(_ options: Options) -> [String] {
    var lines: [String]
    var target = options.redirect.targetTemplate
    switch source {
    case .consul(let consul):
      lines = consul.summary
      let host = options.redirect.target?.value ?? (options.redirect.ip ? .ip : .node)
      target = target ?? "\(consul.rules.scheme.rawValue), by --target \(host.rawValue)"
    case .nodes(let nodes):
      lines = [
        "discovery: probes of \(nodes.addresses.map(\.target.origin).joined(separator: ", "))"
      ]
    case .seeds(let seeds, _):
      lines = ["discovery: seeds \(seeds.addresses.map(\.target.origin).joined(separator: ", "))"]
      target = target ?? "the active node's api_addr"
    }
    lines.append("redirect target: \(target ?? "the active node's --vault-addr")")
    if !options.redirect.allowTarget.isEmpty {
      lines.append("allowed targets: \(options.redirect.allowTarget.joined(separator: ", "))")
    }
    if let probes = probeSettings {
      if let id = probes.clusterID { lines.append("cluster: \(looksLikeKey(id) ? "***" : id)") }
      lines.append(
        "probes: every \(Delay(value: probes.interval).defaultValueDescription), "
          + "timeout \(Delay(value: probes.timeout).defaultValueDescription)"
          + (probes.security.verifies ? "" : ", certificates not verified"))
    }
    return lines
  }
}

extension ConsulSettings {
  fileprivate var summary: [String] {
    let agents = access.endpoints.map { $0.description + ($0.usesTLS ? " (TLS)" : "") }
    let token =
      switch access.token {
      case .none: "none"
      case .text: "from CONSUL_HTTP_TOKEN"
      case .file(let path): "from \(redacted(path))"
      }
    let scopes = [
      ("datacenter", access.datacenter), ("namespace", access.namespace),
      ("partition", access.partition),
    ].compactMap { name, value in value.map { ", \(name) \(shown($0))" } }
    let tag = "tag \(shown(rules.activeTag))"
    let active =
      switch rules.mode {
      case .tag: tag
      case .check(let id): id.map { "check \(shown($0))" } ?? "passing checks"
      case .auto: "\(tag), or passing checks if Vault registered no tags"
      }
    return [
      "discovery: Consul at \(agents.joined(separator: ", "))", "Consul token: \(token)",
      "service: \(shown(service))\(scopes.joined())",
      "active node: by \(active)"
        + rules.requiredTags.map { "; requires tag \(shown($0))" }.joined(),
    ]
  }

  private func shown(_ value: String) -> String { looksLikeKey(value) ? "***" : value }
}
