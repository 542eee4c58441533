import Redirect

/// The result of one pass from all that is known to the target. Health, the status page, metrics,
/// `--print-target` and `--diagnose` are views of it.
struct Decision {
  /// The target as its source last described it; nil if there is none.
  var target: Member?
  /// False while results are still to come without which "no node is active" would be premature.
  var isConclusive = false
  var isSuspect = false
  /// Nil without a target, or without a passthrough port.
  var routing: Routing?
  /// Each node, with its verdict.
  var selection = Selection(nodes: [], published: nil)
  var list: MemberList?
  /// The clusters that have serving nodes.
  var clusters: [String] = []
  /// The target's cluster, and the one that it has just replaced.
  var cluster: String?
  var replacedCluster: String?
  /// The active nodes that their cluster does not name as leader.
  var disowned: [Node] = []
  var warnings: [DiscoveryWarning] = []
}
