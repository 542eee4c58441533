import Configuration
import Discovery
import Redirect
import Sys

/// The result of running discovery once. The setup command uses it to choose the cluster to pin,
/// and to tell wrong settings from a Vault that is not up yet.
struct ClusterFinding {
  /// Where clients would be sent, or nil if no target was found.
  var target: String?
  /// Why there is no target.
  var reason: String?
  var faults: Set<DiscoveryFault> = []
  /// The IDs of the clusters that have unsealed nodes.
  var clusters: [String] = []
  var nodes: [NodeReport] = []
  var seeds: [String] = []
  var nodeNameRemedy: NodeNameRemedy?

  /// The ID of the cluster to pin: `pinned`, or else that of the only cluster found. Nil if nothing
  /// is pinned, and discovery found no cluster or several.
  ///
  /// - Parameter pinned: The cluster ID that discovery ran with.
  /// - Throws: If the nodes belong to another cluster, or if there is no target and waiting for
  ///   Vault would not help.
  func cluster(pinned: String?) throws(CommandError) -> String? {
    if let pinned, let other = clusters.first, !clusters.contains(pinned.lowercased()) {
      throw CommandError(
        exitCode: .unavailable,
        message:
          "the nodes belong to the cluster \(other), and not to the pinned \(pinned). If that "
          + "one has been replaced, run this again with --cluster-id \(other)")
    }
    if target == nil, let mistake { throw CommandError(exitCode: .unavailable, message: mistake) }
    return pinned ?? (clusters.count == 1 ? clusters[0] : nil)
  }

  /// Whether the active node has responded without a cluster ID. There is then no ID to pin, and
  /// repeating the setup command would not help.
  var hasNothingToPin: Bool { clusters.isEmpty && nodes.contains { $0.state == .active } }

  /// A message that says why the operator must run the setup command again, or nil if this run is
  /// complete.
  ///
  /// - Parameter pin: The cluster ID that this run writes.
  func remainingWork(pin: String?, probesNodes: Bool) -> String? {
    if target == nil { return "no active node was found; run this again once one can be reached" }
    guard probesNodes, pin == nil, !hasNothingToPin else { return nil }
    return "no cluster is pinned; run this again with --cluster-id"
  }

  /// A message about a problem that waiting for Vault will not solve, such as an untrusted
  /// certificate. Nil if Vault may simply not be up yet.
  private var mistake: String? {
    let reason = reason ?? "see --diagnose"
    let states = nodes.map(\.state)
    if let leader = nodes.first(where: isLoopbackLeader) {
      return "the leader's api_addr is \(leader.address), which is loopback; in Vault's "
        + "configuration, set api_addr to the node's own name"
    }
    if nodes.contains(where: { $0.fault == .expiredCertificate }) {
      return "\(reason); \(ClusterCheck.expiryRemedy)"
    }
    if states.contains(.untrusted) {
      var remedy =
        "Give the nodes' CA with --vault-cacert, and check that their certificates have these names"
      if let nodeNameRemedy, nodes.contains(where: nodeNameRemedy.applies) {
        remedy += "; or, \(nodeNameRemedy.text)"
      }
      return "\(reason). \(remedy)"
    }
    if faults.contains(.expectsTLS) || states.contains(.active) || states.contains(.unauthorized) {
      return "Vault runs, but no node would get clients: \(reason)"
    }
    if faults.contains(.notConsul) { return "Consul does not respond at this address: \(reason)" }
    return faults.contains(.consulToken) ? "Consul runs, but shows no node: \(reason)" : nil
  }

  /// Whether this node is a leader whose `api_addr` is wrongly set to loopback. That is assumed if
  /// the node has a loopback address although all seeds are remote hosts.
  private func isLoopbackLeader(_ node: NodeReport) -> Bool {
    func isLoopback(_ text: String) -> Bool {
      let authority = text.split(separator: "/").first { !$0.hasSuffix(":") } ?? ""
      return ["127.", "[::1]", "localhost"].contains { authority.hasPrefix($0) }
    }
    return !seeds.isEmpty && !seeds.contains(where: isLoopback) && isLoopback(node.name)
  }
}

extension ClusterFinding {
  init(_ table: NodeTable, _ configuration: DaemonConfiguration) {
    self.init(
      target: table.target, reason: table.reason, faults: table.faults, clusters: table.clusters,
      nodes: table.status.nodes, seeds: configuration.settings.values(of: .vaultSeed),
      nodeNameRemedy: NodeNameRemedy(for: configuration.discovery))
  }
}

extension NodeState {
  /// Whether the node has responded to a probe, which shows that its certificate was accepted.
  var hasResponded: Bool {
    switch self {
    case .active, .standby, .sealed, .uninitialized, .removed, .performanceStandby,
      .disasterRecoverySecondary, .standbyWithoutActive, .unexpected, .rateLimited:
      true
    case .critical, .refusing, .untrusted, .unauthorized, .unreachable, .unknown: false
    }
  }
}
