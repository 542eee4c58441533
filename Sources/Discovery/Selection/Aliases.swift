import Redirect

/// Merges the members that lead to one node, such as a seed's IP address and the node's `api_addr`.
///
/// The node is shown and counted once, but still probed under each name, which adds to its load.
enum Aliases {
  /// - Parameter target: the current target. Its node keeps that URL as long as possible.
  static func merge(_ nodes: [Node], target: RedirectTarget?) -> [Node] {
    var merged: [Node] = []
    for node in nodes {
      // Skip the search for a node without addresses, which cannot have an alias. That saves time,
      // because Consul may list a thousand nodes that are not probed.
      guard !node.addresses.isEmpty, let index = merged.firstIndex(where: { isSame($0, node) })
      else {
        merged.append(node)
        continue
      }
      let known = merged[index]
      if isPreferred(node, to: known, target: target) {
        merged[index] = combine(node, alias: known)
      } else {
        merged[index] = combine(known, alias: node)
      }
    }
    return merged
  }

  /// Whether two members are one node: they must share an address, a cluster and a state. An
  /// address alone is not enough, since a proxy may route by name, or one name may fail
  /// verification.
  private static func isSame(_ first: Node, _ second: Node) -> Bool {
    guard first.addresses.contains(where: second.addresses.contains) else { return false }
    guard !first.isExcluded, !second.isExcluded else { return false }
    guard first.clusterID == second.clusterID else { return false }
    let hasSeed = first.role == .seed || second.role == .seed
    let haveResponded = first.state?.isReported == true && second.state?.isReported == true
    // Accept different states: a seed is probed less often than the target, so its state may lag.
    if hasSeed, haveResponded { return true }
    return first.state?.reported == second.state?.reported
  }

  /// Whether the merged node takes the URL of `first`. The first criterion that differs decides.
  ///
  /// The current target's URL beats the URL that the member source marks as active, so that clients
  /// do not flap. If a probe of the marked URL is late, the node's other URL can become the target.
  /// Clients then stay there, even once the marked URL responds in time again.
  private static func isPreferred(_ first: Node, to second: Node, target: RedirectTarget?) -> Bool {
    if supersedes(first, second) { return true }
    if supersedes(second, first) { return false }
    let criteria: [(Node) -> Bool] = [
      { $0.mayBeTarget },
      { $0.isListed && $0.health == .active },
      { $0.target == target },
      { $0.claim == .active },
    ]
    for isMet in criteria where isMet(first) != isMet(second) { return isMet(first) }
    return first.node.name < second.node.name
  }

  /// Whether Consul marks `node` as active and `alias` as critical, so that the URL of `node` wins.
  ///
  /// After a change of `api_addr`, the old name can stay in Consul with a critical check. That name
  /// must lose, because it may pass probes although clients can no longer resolve it. The cost is
  /// one needless change of target if a check is only briefly critical.
  private static func supersedes(_ node: Node, _ alias: Node) -> Bool {
    guard case .unhealthy = alias.claim else { return false }
    return node.claim == .active
  }

  private static func combine(_ node: Node, alias: Node) -> Node {
    var node = node
    node.aliases += alias.allTargets
    if node.role == .learned, alias.role != .learned { node.role = .configured }
    if alias.isAtConfiguredAddress { node.isAtConfiguredAddress = true }
    if alias.awaitsLeader { node.awaitsLeader = true }
    return node
  }
}
