package import Redirect
package import Sys

/// The result of one round of discovery, for `--print-target` and `--diagnose`: every node, which
/// one is chosen, and why.
package struct NodeTable: Equatable, Sendable {
  package struct Row: Equatable, Sendable {
    /// Consul's node name, or the probed URL.
    package let name: String
    /// `host:port`, or `-` if there is no usable address.
    package let address: String
    /// The node's role according to Consul, according to its probe, or both.
    package let role: String
    /// How many of Consul's checks pass, or the names of those that do not.
    package let checks: String
    /// Why the node is chosen, or why not.
    package let verdict: String
    /// Whether clients would be sent to this node.
    package let isChosen: Bool
  }

  /// The nodes, in the order of Consul's response or of `--vault-addr`.
  package let rows: [Row]
  /// Where clients would be sent; nil if nowhere.
  package let node: ActiveNode?
  /// The address for probes of the target, even if probes are off; nil without a target.
  let endpoint: NodeEndpoint?
  /// Why there is no target; nil if there is one.
  package let reason: String?
  /// The faults of the member source and of the nodes; empty if there is a target.
  package let faults: Set<DiscoveryFault>
  /// The ID in `--checkid`, if that check should mark the active node but no instance has it;
  /// otherwise nil.
  package let missingCheck: String?
  /// The names of the nodes that are excluded because Consul has them in maintenance.
  package let nodesInMaintenance: [String]
  package let status: DiscoveryStatus
  package let route: Route?
  /// The target's `cluster_id`; nil without probes.
  package let cluster: String?
  /// The clusters that have an active or standby node.
  package let clusters: [String]
  /// The target's address in Consul.
  package let registeredAddress: SocketAddress?
  /// Maps a node's name to its host name, if that host name resolves only to loopback addresses
  /// here. It omits `localhost`, and a node for which another address of this host is known.
  package let loopbackHosts: [String: String]

  /// The problems to report, with their remedies. There can be some even if there is a target.
  package var warnings: [String] {
    var warnings = status.warnings.map { "\($0.text); \($0.remedy)" }
    if node != nil, let error = status.lastError { warnings.insert(error, at: 0) }
    return warnings
  }

  /// The target's URL, such as `https://host:port`; nil without a target.
  package var target: String? { node?.target.origin }
}

extension NodeTable {
  init(_ machine: DiscoveryMachine, status: DiscoveryStatus) {
    let decision = machine.decision
    let views = NodeView.all(decision.selection, decision.list)
    let explanation = Explanation(
      decision: decision, views: views, health: machine.health, source: status.source)
    self.status = status
    node = decision.target?.node
    endpoint = decision.target?.knownEndpoint
    reason = node == nil ? explanation.reasonForNoTarget : nil
    let nodeFaults = views.compactMap(\.rejection?.fault)
    faults = node == nil ? machine.inventory.source.faults.union(nodeFaults) : []
    missingCheck = decision.list?.missingCheck
    nodesInMaintenance = views.filter { $0.rejection?.reason == .maintenance }.map(\.name)
    registeredAddress = decision.target?.registeredAddress
    route = decision.routing?.route(to: node?.target)
    var loopbackHosts: [String: String] = [:]
    for node in decision.selection.nodes {
      guard let endpoint = node.member.knownEndpoint, areLoopback(endpoint.addresses),
        endpoint.target.host.lowercased() != "localhost"
      else { continue }
      loopbackHosts[node.node.name] = endpoint.target.host
    }
    self.loopbackHosts = loopbackHosts
    cluster = decision.cluster
    clusters = decision.clusters
    rows = views.map { Row($0, decision.selection, chosen: decision.target?.node) }
  }
}

extension NodeTable.Row {
  fileprivate init(_ view: NodeView, _ selection: Selection, chosen: ActiveNode?) {
    name = view.name
    address = view.address ?? "-"
    let roles = [view.entry?.role, view.node?.state?.reported].compactMap { $0?.rawValue }
    role = roles.isEmpty ? view.state.rawValue : roles.joined(separator: ", says ")
    checks = view.entry?.checks ?? "-"
    isChosen = chosen != nil && chosen == view.node?.node
    let isCandidate = view.node.map(selection.verdict) == .candidate
    verdict =
      switch (view.node?.health, view.rejection) {
      case (.active, _) where isChosen, (.overdue, _) where isChosen:
        "chosen: it reports itself active"
      case (.probesOff, _) where isChosen: "chosen: the newest registration of all candidates"
      case _ where isChosen: "chosen: it was active before"
      case (_, let rejection?): "no: \(rejection.text)"
      case (.probesOff, _) where isCandidate: "no: another registration is newer"
      case _ where isCandidate: "no: another node is active"
      default: "no: it has not responded"
      }
  }
}
