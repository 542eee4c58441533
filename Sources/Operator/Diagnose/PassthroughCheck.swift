import Discovery
import Passthrough
import Redirect
import Sys

/// Checks that the passthrough port can reach the active node, and that the node accepts the PROXY
/// header.
struct PassthroughCheck: DiagnosticCheck {
  /// Nil if there is no passthrough port.
  let settings: PassthroughSettings?
  let table: NodeTable
  /// Whether the port listens beyond loopback.
  let hasRemoteClients: Bool

  private let name = "passthrough"

  func run() -> [CheckResult] {
    guard let settings, let node = table.node else { return [] }
    guard let addresses = table.route?.addresses else {
      return [
        .fail(
          name, "no address to connect to: \(table.status.routeError ?? "no DNS response")",
          remedy: "make the node's name resolve here, or add its network to --allow-target")
      ]
    }
    let results = addresses.map { address in
      let trial = settings.tryNode(at: address, usesTLS: node.target.scheme == .https)
      return (address, judge(trial, at: address))
    }
    let (address, result) = results.first { $0.1.status == .ok } ?? results[0]
    // Collect the nodes' names that resolve to loopback. If a remote client is relayed over
    // loopback, Vault mistakes it for a local client. Standbys count too, as any may become active.
    var hosts = Set(table.loopbackHosts.values)
    if address.isLoopback, node.target.dependsOnResolver { hosts.insert(node.target.host) }
    guard hasRemoteClients else { return [result] }
    return [result]
      + hosts.sorted().map { host in
        .fail(
          name,
          "remote clients are relayed to \(host) from loopback, so Vault takes them for local ones",
          remedy: hostsRemedy + ", and let Vault listen there")
      }
  }

  private func judge(_ trial: NodeTrial, at address: SocketAddress) -> CheckResult {
    switch trial {
    case .accepted where settings?.outbound != nil:
      .ok(
        name,
        "relays to \(address). Not checked: with allow_authorized, the node ignores the PROXY header "
          + "unless proxy_protocol_authorized_addrs lists this host. Confirm that remote_address in "
          + "its audit log is the client's")
    case .accepted: .ok(name, "relays to \(address)")
    case .unreachable(let error):
      .fail(name, "\(address): \(error)", remedy: "check the route and the firewall to the node")
    case .headerRejected:
      .fail(
        name, "\(address) does not accept the PROXY header",
        remedy: "in Vault's listener, set proxy_protocol_behavior = \"allow_authorized\", and add "
          + "this host to proxy_protocol_authorized_addrs; then restart Vault, one node at a time. "
          + "Or set --passthrough-proxy-protocol off, and Vault sees this host's address for all "
          + "passthrough clients")
    }
  }
}
