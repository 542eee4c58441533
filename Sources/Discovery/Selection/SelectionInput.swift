import Redirect

extension Selection.Node {
  /// The listed members, and those that are only probed or published.
  static func all(
    _ membership: Membership, _ prober: Prober?, _ targets: TargetGuard, published: ActiveNode?
  ) -> [Selection.Node] {
    var members = membership.list?.members ?? []
    var seen = Set(members.map(\.target))
    let others =
      (prober?.nodes.map(\.member) ?? [])
      + [published].compactMap { $0.map { Member($0) } }
    for var member in others where seen.insert(member.target).inserted {
      if member.claim.exclusion == nil { member.claim = membership.claimOfUnlisted }
      member.revision = 0
      members.append(member)
    }
    return members.map { member in
      var node = Selection.Node(
        node: member.node, claim: targets.applied(to: member).claim,
        health: prober == nil ? .probesOff : .notProbed, isClaiming: member.claim == .active,
        revision: member.revision,
        isListed: member.isListed && member.claim != .deregistered(isRecent: false))
      if let prober, let probed = prober.node(at: member.target) {
        (node.health, node.state) = (prober.health(of: probed), probed.result.state)
        node.isClaiming = node.isClaiming || probed.result.isActive
        node.activeSince = probed.result.activeTime?.since
        node.isActiveTimeAwaited = probed.result.activeTime?.isAwaited ?? false
      }
      return node
    }
  }
}
