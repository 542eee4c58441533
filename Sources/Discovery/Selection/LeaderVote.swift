import Redirect
import Sys

/// Decides between active nodes with the same `cluster_id`, which a clone or a restored snapshot
/// has too. The one that most nodes name as leader wins, and configured nodes outrank learned ones.
///
/// The loser is disowned, so that it does not get the clients in the next election either: at once
/// if it had them, and otherwise after `disownTime`, since the votes for a new leader may be late.
struct LeaderVote {
  static let disownTime = Duration.seconds(3)

  private var outvotedSince: [RedirectTarget: MonotonicTime] = [:]
  private var disownedSince: [RedirectTarget: MonotonicTime]

  init(disowned: Set<RedirectTarget>) {
    disownedSince = Dictionary(uniqueKeysWithValues: disowned.map { ($0, .zero) })
  }

  var disowned: Set<RedirectTarget> { Set(disownedSince.keys) }

  /// A real leader that has been replaced would have stepped down by now.
  func isLongDisowned(_ target: RedirectTarget, now: MonotonicTime) -> Bool {
    disownedSince[target].map { now - $0 >= Self.disownTime } ?? false
  }

  mutating func apply(to nodes: inout [Node], current: RedirectTarget?, now: MonotonicTime) {
    let voters = nodes.filter { $0.mayVote && $0.state?.isServing == true }.distinct
    func votes(for node: Node) -> (configured: Int, all: Int) {
      let followers = voters.filter { $0.leader != nil && $0.leader == node.leader }
      return (followers.count { !$0.isLearned }, followers.count)
    }
    let active = nodes.filter { $0.health == .active && $0.claim.exclusion == nil }
    let outvoted = active.filter { node in
      node.leader != nil
        && active.contains { votes(for: $0) > votes(for: node) && !disowned.contains($0.target) }
    }.map(\.target)
    // A vote is missing while its node is queried again.
    if !voters.contains(where: \.awaitsLeader) {
      outvotedSince = Dictionary(outvoted.map { ($0, outvotedSince[$0] ?? now) }) { first, _ in
        first
      }
      let losers = outvotedSince.filter { $0.key == current || now - $0.value >= Self.disownTime }
      disownedSince.merge(losers) { old, _ in old }
    }
    for index in nodes.indices where outvoted.contains(nodes[index].target) {
      nodes[index].isOutvoted = true
    }
    guard !disowned.isEmpty else { return }
    disownedSince = disownedSince.filter { target, _ in
      // Before the first list, no node is known.
      guard let node = nodes.first(where: { $0.target == target }) else { return nodes.isEmpty }
      let count = votes(for: node).all
      let isElected = count > 1 && 2 * count > voters.count && !node.isOutvoted
      return !isElected && (node.state == .active || node.state?.isServing != true)
    }
    for index in nodes.indices
    where disowned.contains(nodes[index].target) && nodes[index].claim.exclusion == nil {
      nodes[index].claim = .excluded(
        Rejection(
          .cluster, "the other nodes do not name it as leader: it may be a clone or a restored copy"
        ))
    }
  }
}
