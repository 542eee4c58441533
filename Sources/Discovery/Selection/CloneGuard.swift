import Redirect
import Sys

/// Keeps clients away from a *clone* of the cluster, such as a restored snapshot, which has the
/// same `cluster_id` and may have as many votes. A clone is recognized because it appears beside
/// our working cluster, with a leader of its own. A node *votes* for the leader that it names.
///
/// These rules need probes, and do not apply with seeds:
///
/// 1. A node is *familiar* (taken to be ours) once it has been the target. So is a node that
///    responds during the start, or while there is no target. An unfamiliar node does not replace a
///    working target; see `Selection.isTargetUnchallenged`.
/// 2. Suppose that the target is active, and a standby votes for it. Another leader and its voters
///    then count as a clone if none of them is familiar, and they do not outvote the target. A
///    clone's nodes get no clients and no vote.
/// 3. After `markTime`, a clone's nodes are *marked*. They then count as a clone even without the
///    conditions of rule 2.
/// 4. A node's mark ends when the node leaves the member list, or becomes a familiar leader's
///    standby. It also ends when the node becomes the leader of the unmarked nodes, by a majority
///    that includes its own vote. All marks end when our cluster is gone. Marks are not saved in
///    the state file, where they would outlast their cause.
///
/// Two simpler rules would fail:
///
/// - Always keep the target: a clone that came first would stay for ever.
/// - Trust each node that votes for our leader: a clone's standbys do so until their first
///   election.
///
/// Known limits:
///
/// - A clone can get clients if it has more votes, or if our cluster is stopped or has only one
///   node. Putting the clone in Consul's maintenance mode does not take those clients away.
/// - A clone that has become familiar, even while sealed, can cause 503 until one cluster stops.
/// - A clone's Consul, if restored from a snapshot, still lists the original nodes for a minute.
/// - With `redact_addresses`, there are no votes. A clone can then get clients during our election,
///   and a deposed leader that stays active keeps its clients against an unfamiliar successor.
struct CloneGuard {
  private static let markTime = LeaderVote.disownTime
  private static let familiarMax = 128

  /// The nodes that are taken to be ours, each with the time at which `learn` last recorded it.
  private var familiar: [RedirectTarget: MonotonicTime] = [:]
  /// True until the member source has given a list, and every probed node has a result.
  private var isStarting = true
  /// The nodes that the last full count of votes assigned to a clone, and since when. A node that
  /// stays here for `markTime` is marked.
  private var suspectedSince: [RedirectTarget: MonotonicTime] = [:]
  private(set) var marked: Set<RedirectTarget> = []

  func isClone(_ node: Node) -> Bool {
    node.allTargets.contains { marked.contains($0) || suspectedSince[$0] != nil }
  }

  private func isMarked(_ node: Node) -> Bool { node.allTargets.contains(where: marked.contains) }

  func isFamiliar(_ node: Node) -> Bool { node.allTargets.contains { familiar[$0] != nil } }

  // MARK: Familiar nodes

  /// Records the nodes that are taken to be ours. `nodes` must omit the leaders that `LeaderVote`
  /// has excluded, since those may lead a clone.
  mutating func learn(_ nodes: [Node], target: RedirectTarget?, hasList: Bool, now: MonotonicTime) {
    if let target { familiar[target] = now }
    if target == nil || isStarting {
      for node in nodes where node.isResponding && !node.isExcluded && !node.isForeign {
        if isClone(node) { continue }
        for url in node.allTargets { familiar[url] = now }
      }
    }
    if hasList, !nodes.contains(where: { $0.state == .unknown }) { isStarting = false }
    if familiar.count > Self.familiarMax {
      let latest = familiar.sorted { $0.value > $1.value }.prefix(Self.familiarMax)
      familiar = Dictionary(uniqueKeysWithValues: Array(latest))
    }
  }

  // MARK: Clones

  mutating func count(_ nodes: [Node], target: RedirectTarget?, now: MonotonicTime) {
    forgetWhatIsGone(among: nodes)
    let voters = nodes.filter { $0.mayVote && $0.isServing }
    if voters.contains(where: \.awaitsLeader) { return }

    let active = nodes.filter { $0.health == .active && $0.mayBeTarget }
    let suspects = clones(among: active, voters: voters, target: target).flatMap(\.allTargets)
    let since = suspects.map { ($0, suspectedSince[$0] ?? now) }
    suspectedSince = Dictionary(since) { first, _ in first }
    let joined = voters.filter { isMarked($0) && hasJoined($0, active: active, voters: voters) }
    for (url, since) in suspectedSince where now - since >= Self.markTime { marked.insert(url) }
    marked.subtract(joined.flatMap(\.allTargets))
  }

  /// Forgets a clone's node once that node has left the member list. Forgets all nodes of clones
  /// once our own cluster is gone. Our cluster still exists while the list has either of these:
  ///
  /// - a node in `familiar` that responds, or is not yet down;
  /// - a standby that is neither a clone's nor excluded.
  private mutating func forgetWhatIsGone(among nodes: [Node]) {
    if marked.isEmpty, suspectedSince.isEmpty { return }
    let listed = nodes.filter(\.isListed)
    let isOursThere = listed.contains { node in
      if isFamiliar(node) { return node.isResponding || node.health == .unreachable }
      return node.isStandby && node.mayVote && !isClone(node)
    }
    let remaining = isOursThere ? Set(listed.flatMap(\.allTargets)) : []
    marked.formIntersection(remaining)
    suspectedSince = suspectedSince.filter { remaining.contains($0.key) }
  }

  private func clones(among active: [Node], voters: [Node], target: RedirectTarget?) -> [Node] {
    guard let ours = active.first(where: { $0.target == target }), ours.isBacked(by: voters) else {
      return []
    }
    let ourVotes = voters.count { $0.names(ours) }
    return active.filter { $0.target != target }.flatMap { leader -> [Node] in
      let followers = voters.filter { $0.names(leader) }
      let isUnfamiliar = !isFamiliar(leader) && !followers.contains(where: isFamiliar)
      // A leader with more votes than the target counts as a clone's only if it is already marked.
      let isSmall = followers.count <= ourVotes || isMarked(leader)
      return isUnfamiliar && isSmall && !leader.names(ours) ? [leader] + followers : []
    }
  }

  /// Whether a node that is marked as a clone's has become a standby or the leader of our cluster.
  private func hasJoined(_ node: Node, active: [Node], voters: [Node]) -> Bool {
    if node.isStandby { return active.contains { isFamiliar($0) && node.names($0) } }
    guard node.health == .active else { return false }
    let followers = voters.count { !isClone($0) && $0.names(node) }
    let unmarked = voters.count { !isMarked($0) }
    return followers > 0 && 2 * (followers + 1) > unmarked + 1
  }
}
