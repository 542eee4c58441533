import Redirect
import Sys

/// What one node says about its leader. It is only a hint: a standby names a dead leader until a
/// successor is elected, and the address is whatever the leader has as `api_addr`.
struct LeaderHint: Equatable {
  /// The leader's URL; nil if the node names no usable leader.
  private(set) var leader: RedirectTarget?
  /// What the operator has to fix.
  private(set) var problem: String?
  private(set) var fault: DiscoveryFault?
  /// Whether the node gives an empty leader address, as during an election.
  private(set) var isBlank = false
  /// Whether the responding node is itself the leader. A node without high availability always is.
  private(set) var isSelf = false

  init(_ result: OutboundResult, from node: RedirectTarget, requiresHTTPS: Bool) {
    guard let report = LeaderReport(result) else {
      // A failed request or a 503 (just sealed) sets no `problem`, because the health probes report
      // those.
      guard case .success(let response) = result, response.status != 503 else { return }
      let details = response.errorText.map { ": \($0)" } ?? ""
      let cause = response.rateLimitText ?? "status \(response.status)\(details)"
      problem = "\(node.authority) does not serve /v1/sys/leader: \(cause)"
      return
    }
    let text = (report.leader_address ?? "").clipped(to: 300)
    if report.ha_enabled == false {
      isSelf = true
      if node.scheme == .http, requiresHTTPS {
        problem = "\(node.origin) is its own leader, and \(Self.downgradeProblem(from: node))"
        fault = .downgrade
      } else {
        leader = node
      }
    } else if text.isEmpty {
      isBlank = true
      guard report.is_self == true else { return }
      problem = "\(node.authority) hides the leader's address: turn redact_addresses off"
    } else if let url = URLParts(text).origin {
      // A path in the leader's address is ignored, as in Vault's own redirects.
      guard url.scheme == .https || (node.scheme == .http && !requiresHTTPS) else {
        problem =
          "\(node.authority) names \(url.origin) as leader, and "
          + Self.downgradeProblem(from: node)
        if node.scheme == .http { fault = .downgrade }
        return
      }
      leader = url
      isSelf = report.is_self == true
      if SocketAddress(numeric: url.host, port: 0)?.isUnspecified == true {
        problem = "the leader's api_addr is \(url.origin), which no other host can reach"
      }
      if url == node, !isSelf {
        problem =
          "\(url.authority) is a standby but names itself as leader, as after a storage "
          + "outage until its lock expires"
      }
    } else {
      problem = "\(node.authority) names \(quoted(text)) as leader, which is no usable URL"
    }
  }

  private static func downgradeProblem(from node: RedirectTarget) -> String {
    let remedy =
      node.scheme == .https
      ? "give the leader an https api_addr"
      : "enable TLS in Vault, or remove --cert-path (or add --allow-downgrade) and any --https"
    return "https never leads to http: \(remedy)"
  }

  /// The remedy if the leader's `api_addr` looks like a load balancer's address.
  static let fix =
    "api_addr must be each node's own address; first set Vault's OIDC issuer, which defaults to it"
}
