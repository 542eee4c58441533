import Discovery
import Passthrough
import Redirect
import Sys

/// Whether the passthrough port can reach the active node, and the node accepts its PROXY header.
struct PassthroughCheck: DiagnosticCheck {
  /// Nil without that port.
  let settings: PassthroughSettings?
  let table: NodeTable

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
      result(settings.tryNode(at: address, usesTLS: node.target.scheme == .https), address)
    }
    return [results.first { $0.status == .ok } ?? results[0]]
  }

  private func result(_ trial: NodeTrial, _ address: SocketAddress) -> CheckResult {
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
          + "this host to proxy_protocol_authorized_addrs")
    }
  }
}
