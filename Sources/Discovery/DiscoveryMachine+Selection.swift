import Redirect
import Sys

// Collects the input for `Selection`.
extension DiscoveryMachine {
  var selection: Selection {
    var known = (catalogue?.distinct ?? []).compactMap { registered in
      registered.node.map { self.known($0, registered.modifyIndex) }
    }
    var seen = Set(known.map(\.node.target))
    let others = (nodes?.nodes.map(\.node) ?? []) + (publisher.published.map { [$0] } ?? [])
    for node in others where seen.insert(node.target).inserted { known.append(self.known(node, 0)) }
    return Selection(
      known: known, published: publisher.published, isOpen: consul != nil && catalogue == nil)
  }

  private func known(_ node: ActiveNode, _ modifyIndex: UInt64) -> Selection.Known {
    var known = Selection.Known(
      node: node, registration: registration(of: node),
      opinion: nodes.map { $0.opinion(of: node.target) } ?? .notAsked, modifyIndex: modifyIndex)
    known.isClaiming = catalogue?.registration(of: node.target) == .active
    known.hasLeft = nodes?.place(at: node.target)?.hasLeft ?? false
    if let word = nodes?.word(of: node.target) {
      known.isClaiming = known.isClaiming || word.isActive
      known.state = word.state
      known.activeSince = word.activeTime?.since
      known.isBeingDated = word.activeTime?.isAwaited ?? false
    }
    return known
  }

  private func registration(of node: ActiveNode) -> Registration {
    if let reason = configuration.targets.refusal(of: node.target) {
      return .barred(Rejection(.forbidden, reason))
    }
    if let refusal = nodes?.place(at: node.target)?.refusal { return .barred(refusal) }
    guard consul != nil else { return .unasked }
    guard let catalogue else { return .hidden }
    if let registration = catalogue.registration(of: node.target) { return registration }
    return catalogue.completeness == .complete
      ? .vanished(isRecent: vanishing != .forGood) : .hidden
  }

  /// When the grace period of a published node ends that Consul no longer lists; nil if there is
  /// none. If nodes are asked themselves, the node then only yields to those that Consul lists.
  var graceEnd: MonotonicTime? {
    guard publisher.status.state == .current, case .since(let start) = vanishing else { return nil }
    return start + configuration.vanishGrace
  }

  /// When the known state becomes too old to use. Nil if it never does, or if no node is published
  /// and the source either answers or has expired already. The time also runs while the source
  /// seems to answer, since a hanging query is noticed late.
  var expiry: MonotonicTime? {
    let status = publisher.status
    guard configuration.staleLimit > .zero, let last = status.lastKnown,
      publisher.published != nil || status.state == .silent
    else { return nil }
    return last.monotonic + configuration.staleLimit
  }
}
