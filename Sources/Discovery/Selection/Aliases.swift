import Redirect

/// Merges the members that lead to one node, such as a seed's IP address and the node's `api_addr`.
///
/// The node is shown and counted once, but still probed under each name, which adds to its load.
enum Aliases {
  /// - Parameter target: the current target. Its node keeps that URL as long as possible.
  static func merge(_ nodes: [Node], target: RedirectTarget?) -> [Node] {
    var merged: [Node] = []
    for node in nodes {
      // A node that is not probed has no addresses, so do not look for its alias. Consul may list a
      // thousand such nodes.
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

  /// Whether two members are one node. They must share an address. That is not enough, since a
  /// proxy may route by name, or one name may fail verification. So their cluster and state must
  /// agree too. Only a seed's state may differ, because a seed is probed less often than the
  /// target.
  private static func isSame(_ first: Node, _ second: Node) -> Bool {
    guard first.addresses.contains(where: second.addresses.contains) else { return false }
    guard !first.isExcluded, !second.isExcluded else { return false }
    guard first.clusterID == second.clusterID else { return false }
    let hasSeed = first.role == .seed || second.role == .seed
    let haveResponded = first.state?.isReported == true && second.state?.isReported == true
    if hasSeed, haveResponded { return true }
    return first.state?.reported == second.state?.reported
  }

  /// Whether the merged node takes the URL of `first`. The first criterion that differs decides.
  ///
  /// Being the target outranks being marked as active. A late probe can move clients to the node's
  /// other name, and the next probe must not move them back.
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
  /// may still pass probes, although clients can no longer resolve it. The rule has a cost: a check
  /// that is only briefly critical causes one needless change of target.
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
