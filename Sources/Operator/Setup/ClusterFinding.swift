import Configuration
import Discovery
import Redirect
import Sys

/// What one run of discovery has shown, as far as set-up decides by it.
struct ClusterFinding {
  /// Where clients would be sent; nil if nowhere.
  var target: String?
  /// Why there is no target.
  var reason: String?
  var faults: Set<DiscoveryFault> = []
  /// The IDs of the clusters that have unsealed nodes.
  var clusters: [String] = []
  var nodes: [NodeReport] = []
  /// The URLs of `--vault-seed`.
  var seeds: [String] = []
  var nodeNameRemedy: NodeNameRemedy?

  /// The cluster to pin; nil if there is none yet, or more than one.
  ///
  /// - Parameter pinned: the cluster ID that discovery ran with.
  /// - Throws: if something responds, and these settings still give no target.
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

  /// Whether the active node has responded without a cluster ID. No later run could pin it.
  var hasNothingToPin: Bool { clusters.isEmpty && nodes.contains { $0.state == .active } }

  /// What a later run of set-up has to supply; nil if this run is complete.
  ///
  /// - Parameter pin: the cluster ID that this run writes.
  func remainingWork(pin: String?, probesNodes: Bool) -> String? {
    if target == nil { return "no active node was found; run this again once one can be reached" }
    guard probesNodes, pin == nil, !hasNothingToPin else { return nil }
    return "no cluster is pinned; run this again with --cluster-id"
  }

  /// Why waiting for Vault would not give a target; nil if Vault is just not up.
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

  /// Whether the seeds have led to loopback, although none of them is there.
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
  /// Whether a probe has got a response over a connection whose certificate it has accepted.
  var hasResponded: Bool {
    switch self {
    case .active, .standby, .sealed, .uninitialized, .removed, .performanceStandby,
      .disasterRecoverySecondary, .standbyWithoutActive, .unexpected, .rateLimited:
      true
    case .critical, .refusing, .untrusted, .unauthorized, .unreachable, .unknown: false
    }
  }
}
