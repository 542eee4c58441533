import Redirect
import Sys

/// Decides between active nodes with the same `cluster_id`, which a clone or a restored snapshot
/// has too. The one that most nodes name as leader wins, and configured nodes outrank learned ones.
///
/// A real leader that has been replaced steps down within seconds. One that stays outvoted for
/// longer is disowned, so that it does not get the clients in the next election either.
struct LeaderVote {
  static let disownTime = Duration.seconds(3)

  private var outvotedSince: [RedirectTarget: MonotonicTime] = [:]
  private(set) var disowned: Set<RedirectTarget>

  init(disowned: Set<RedirectTarget>) {
    self.disowned = disowned
  }

  mutating func apply(to nodes: inout [Node], now: MonotonicTime) {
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
      disowned.formUnion(outvotedSince.filter { now - $0.value >= Self.disownTime }.keys)
    }
    for index in nodes.indices where outvoted.contains(nodes[index].target) {
      nodes[index].isOutvoted = true
    }
    guard !disowned.isEmpty else { return }
    disowned = disowned.filter { target in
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
