import Redirect
import Sys

/// Keeps clients from a clone of the cluster, such as a restored snapshot, which has the same
/// `cluster_id` and may have as many votes. A clone is known by appearing beside a working cluster,
/// with a leader that none of our nodes names.
///
/// Nothing here is saved, because a mark would outlive its reason.
///
/// These rules apply with probes, but not with seeds:
///
/// 1. A node is familiar once it was the target, or has responded during the start or while there
///    was no target. No unfamiliar node replaces an unchallenged target; see `Selection`.
/// 2. Another leader and its voters are a clone if none of them is familiar, a standby names the
///    active target, and they have no more votes than the target or their leader is marked. They
///    get no client and no vote. After `markTime` they are marked, which has the same effect.
/// 3. Marks last while a listed familiar node responds or is not yet down, or a listed standby is
///    neither a clone's nor excluded. A mark ends when its node leaves the list, is a familiar
///    leader's standby, or leads a majority of itself and the unmarked nodes.
///
/// Simply keeping the target would lock in a clone that came first. Naming our leader proves
/// nothing, since a clone's standbys do so until they elect their own. A restored Consul also lists
/// the original nodes for a minute. These limits remain:
///
/// - A clone can get clients with more votes, beside a cluster of one node, or while ours is
///   stopped. Consul's maintenance mode does not take them away again.
/// - A clone that has become familiar, even while sealed, can cause 503 until one cluster stops.
/// - With redacted addresses, a clone can get clients during our election, and a deposed leader
///   that stays active keeps them against an unfamiliar node.
struct CloneGuard {
  private static let markTime = LeaderVote.disownTime
  private static let familiarMax = 128

  /// The nodes that cannot be a clone's, each with the time at which it last qualified.
  private var familiar: [RedirectTarget: MonotonicTime] = [:]
  /// Until the source has given a list, and every probed node has a result.
  private var isStarting = true
  /// The nodes that the last complete count found to be a clone's, and since when.
  private var suspectedSince: [RedirectTarget: MonotonicTime] = [:]
  private(set) var marked: Set<RedirectTarget> = []

  func isClone(_ node: Node) -> Bool {
    node.allTargets.contains { marked.contains($0) || suspectedSince[$0] != nil }
  }

  private func isMarked(_ node: Node) -> Bool { node.allTargets.contains(where: marked.contains) }

  func isFamiliar(_ node: Node) -> Bool { node.allTargets.contains { familiar[$0] != nil } }

  // MARK: Familiar nodes

  /// - Parameter nodes: without those that are disowned.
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

  /// A clone is kept out only while our cluster is there.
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
      // Once it is marked, a clone may grow.
      let isSmall = followers.count <= ourVotes || isMarked(leader)
      return isUnfamiliar && isSmall && !leader.names(ours) ? [leader] + followers : []
    }
  }

  /// Whether a marked node has become a standby of our cluster, or its leader.
  private func hasJoined(_ node: Node, active: [Node], voters: [Node]) -> Bool {
    if node.isStandby { return active.contains { isFamiliar($0) && node.names($0) } }
    guard node.health == .active else { return false }
    let followers = voters.count { !isClone($0) && $0.names(node) }
    let unmarked = voters.count { !isMarked($0) }
    return followers > 0 && 2 * (followers + 1) > unmarked + 1
  }
}
