import FoundationEssentials
import Redirect

/// All that is known about one node, for one decision: its source's view and its probe results.
struct Node: Equatable {
  let node: ActiveNode
  var claim: Claim
  var health: Selection.Health
  /// The source or the node itself says that it is active, even if it is excluded.
  var isClaiming = false
  /// The result of its last probe; nil if it is not probed.
  var state: HealthState?
  var revision: UInt64 = 0
  /// Nil if that was not requested, or the node does not say.
  var activeSince: Date?
  var awaitsLeader = false
  var isListed = true
  var isLearned = false
  var hasStandby = false
  /// As `address:port`. Two members that share one are the same node.
  var addresses: [String] = []
  /// Nil unless it serves, as far as is known.
  var clusterID: String?
  /// The `api_addr` of the node that it takes for the leader.
  var leader: String?
  /// More nodes name another active node.
  var isOutvoted = false

  var target: RedirectTarget { node.target }

  /// A seed is a node of its cluster, although it is no target.
  var mayVote: Bool { isListed && state != nil && (claim.exclusion?.reason ?? .seed) == .seed }
}

extension Node {
  init(_ member: Member, _ prober: Prober?) {
    self.init(
      node: member.node, claim: member.claim, health: prober == nil ? .probesOff : .notProbed,
      revision: member.revision,
      isListed: member.isListed && member.claim != .deregistered(isRecent: false),
      isLearned: member.isLearned, hasStandby: member.hasStandby)
    guard let prober, let probed = prober.node(at: member.target) else { return }
    (health, state) = (prober.health(of: probed), probed.result.state)
    (activeSince, awaitsLeader) = (
      probed.leader?.activeSince, probed.awaitsLeader && health != .overdue
    )
    clusterID = health == .down ? nil : probed.clusterID
    leader = probed.leader?.leader_address.flatMap { $0.isEmpty ? nil : $0.clipped(to: 300) }
    guard let endpoint = probed.member.knownEndpoint else { return }
    let hosts = endpoint.addresses.isEmpty ? [endpoint.target.host] : endpoint.addresses
    addresses = hosts.map { "\(bracketed($0)):\(endpoint.target.port)" }
  }
}

extension [Node] {
  /// Each node once, however many members lead to it; a configured one where there is a choice.
  var distinct: [Node] {
    var seen: Set<String> = []
    return (filter { !$0.isLearned } + filter(\.isLearned)).filter { node in
      defer { seen.formUnion(node.addresses) }
      return seen.isDisjoint(with: node.addresses)
    }
  }
}
