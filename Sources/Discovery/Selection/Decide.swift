import Redirect
import Sys

/// All that is known at one moment.
struct Facts {
  /// Each node once.
  let nodes: [Node]
  /// Nil while a registry has not responded, or not for too long.
  let list: MemberList?
  /// The source has tried everything once.
  let isSourceComplete: Bool
  /// Nil if probes are off.
  let prober: Prober?
  let dns: DNSCache
  /// What the passthrough port may connect to; nil without that port.
  let routeGuard: TargetGuard?

  /// Results are still to come without which "no node is active" would be premature.
  var isIncomplete: Bool { list == nil || !isSourceComplete || prober?.isComplete == false }
}

/// What one decision passes on to the next.
struct DecisionMemory {
  var target: Member?
  var affinity: ClusterAffinity
  var vote: LeaderVote

  init(_ saved: SavedState, pinnedCluster: String?) {
    affinity = ClusterAffinity(pinned: pinnedCluster, current: saved.cluster)
    vote = LeaderVote(disowned: Set(saved.disowned.compactMap { URLParts($0).origin }))
  }
}

/// What a decision means for the next probes and lookups.
struct DecisionHints {
  var probes = Prober.Hints()
  var isTargetNew = false
  var targetHost: String?
  /// Past leaders that have turned out to be clones.
  var leadersToForget: [RedirectTarget] = []
}

/// Chooses the cluster, then its leader, and then the target. It has no side effects.
func decide(_ facts: Facts, _ previous: DecisionMemory, now: MonotonicTime)
  -> (decision: Decision, memory: DecisionMemory, hints: DecisionHints)
{
  var memory = previous
  var nodes = facts.nodes
  let oldTarget = previous.target
  if let prober = facts.prober {
    let expectsMore = !facts.isSourceComplete || nodes.contains(where: \.awaitsLeader)
    memory.affinity.chooseCluster(among: nodes, prober, expectsMore: expectsMore, now: now)
    nodes = nodes.map { memory.affinity.applied(to: $0, target: oldTarget?.target) }
    memory.vote.count(nodes, target: oldTarget?.target, now: now)
    nodes = nodes.map(memory.vote.applied)
  }

  let selection = Selection(
    nodes: nodes, published: oldTarget?.node, isIncomplete: facts.isIncomplete)
  let outcome = selection.outcome
  if case .publish(let winner) = outcome {
    let chosen = nodes.first { $0.target == winner?.target }
    memory.target = chosen?.member
    if let chosen { memory.affinity.follow(chosen, among: nodes) }
  }

  let decision = Decision(selection, isConclusive: outcome != .keep, facts, memory, after: previous)
  return (decision, memory, DecisionHints(decision, memory, oldTarget: oldTarget, now: now))
}

extension DecisionHints {
  fileprivate init(
    _ decision: Decision, _ memory: DecisionMemory, oldTarget: Member?, now: MonotonicTime
  ) {
    let nodes = decision.selection.nodes
    probes = Prober.Hints(
      hasTarget: decision.target != nil,
      isClusterChallenged: memory.affinity.isChallenged,
      foreign: Set(nodes.filter(\.isForeign).flatMap(\.allTargets)),
      disowned: Set(nodes.filter(memory.vote.isDisowned).flatMap(\.allTargets)))
    isTargetNew = decision.target?.node != oldTarget?.node
    targetHost = decision.target?.target.host
    leadersToForget = decision.disowned
      .filter { $0.role == .learned && memory.vote.isLongDisowned($0.target, now: now) }
      .map(\.member.url)
  }
}
