import Redirect

/// Merges the members that lead to one node, such as a seed's IP address and the node's `api_addr`.
///
/// The node is shown and counted once, but still probed under each name, which adds to its load.
/// The rule of `supersedes` costs one more change of the target when a service definition's check
/// is briefly critical.
enum Aliases {
  /// - Parameter target: the current one. A node keeps that URL as long as it can.
  static func merge(_ nodes: [Node], target: RedirectTarget?) -> [Node] {
    var merged: [Node] = []
    for node in nodes {
      // A registry may list a thousand nodes, of which only the probed ones have addresses.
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

  /// A shared address is not enough: a proxy may route by name, or one name may fail verification.
  /// A seed is probed less often than the target, so its state may lag.
  private static func isSame(_ first: Node, _ second: Node) -> Bool {
    guard first.addresses.contains(where: second.addresses.contains) else { return false }
    guard !first.isExcluded, !second.isExcluded else { return false }
    guard first.clusterID == second.clusterID else { return false }
    let hasSeed = first.role == .seed || second.role == .seed
    let haveResponded = first.state?.isReported == true && second.state?.isReported == true
    if hasSeed, haveResponded { return true }
    return first.state?.reported == second.state?.reported
  }

  /// Which URL stands for the node. The first criterion that differs decides.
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

  /// After a change of `api_addr`, the old registration can stay in Consul, critical. Its name still
  /// passes probes at its last address when clients can no longer resolve it.
  ///
  /// This is no general rank for `.active`: between two healthy names, that would move the target
  /// back after each overdue probe.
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
