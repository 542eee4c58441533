package import Discovery
import Redirect

/// What one run of discovery has shown, as far as set-up decides by it.
package struct ClusterFinding {
  /// Where clients would be sent; nil if nowhere.
  var target: String?
  /// Why there is no target.
  var reason: String?
  /// The IDs of the clusters that have unsealed nodes.
  var clusters: [String] = []
  var states: [NodeState] = []

  /// The cluster to pin; nil if there is none yet, or more than one.
  ///
  /// - Parameter pinned: the one that discovery ran with.
  /// - Throws: if Vault runs, and these settings still give no target.
  func cluster(pinned: String?) throws(StartupError) -> String? {
    func refusal(_ message: String) -> StartupError {
      StartupError(exitCode: .unavailable, message: message)
    }
    if let pinned, let other = clusters.first, !clusters.contains(pinned.lowercased()) {
      throw refusal(
        "the nodes belong to the cluster \(other), and not to the pinned \(pinned). If that one "
          + "has been replaced, run this again with --cluster-id \(other)")
    }
    if target == nil, states.contains(.untrusted) {
      throw refusal(
        "\(reason ?? "a node is not trusted"). Give the nodes' CA with --vault-cacert, and check "
          + "that their certificates have these names")
    }
    if target == nil, states.contains(.active) || states.contains(.unauthorized) {
      throw refusal("Vault runs, but no node would get clients: \(reason ?? "see --diagnose")")
    }
    return pinned ?? (clusters.count == 1 ? clusters[0] : nil)
  }
}

extension ClusterFinding {
  package init(_ table: NodeTable) {
    self.init(
      target: table.target, reason: table.reason, clusters: table.clusters,
      states: table.status.nodes.map(\.state))
  }
}
