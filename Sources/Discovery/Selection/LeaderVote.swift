import Redirect
import Sys

/// Decides between active nodes with the same `cluster_id`, which a clone or a restored snapshot
/// has too. The one that most nodes name as leader wins, and configured nodes outrank learned ones.
///
/// The loser is disowned, so that it does not get the clients in the next election either: at once
/// if it had them, and otherwise after `disownTime`, since the votes for a new leader may be late.
struct LeaderVote {
  static let disownTime = Duration.seconds(3)

  /// The votes for one node.
  private struct Tally: Comparable {
    let configured: Int
    let all: Int

    init(for node: Node, among voters: [Node]) {
      let followers = voters.filter { $0.leader != nil && $0.leader == node.leader }
      configured = followers.count { $0.role != .learned }
      all = followers.count
    }

    /// Learned nodes cannot tip it: a restored copy's source has its own vote, and that of each
    /// standby that has missed the copy's first election.
    func isMajority(of voters: [Node]) -> Bool {
      let configuredVoters = voters.count { $0.role != .learned }
      guard configuredVoters == 0 || 2 * configured > configuredVoters else { return false }
      return all > 1 && 2 * all > voters.count
    }

    static func < (left: Tally, right: Tally) -> Bool {
      if left.configured != right.configured { return left.configured < right.configured }
      return left.all < right.all
    }
  }

  /// The active nodes that lost the last count.
  private var outvoted: Set<RedirectTarget> = []
  private var outvotedSince: [RedirectTarget: MonotonicTime] = [:]
  private(set) var disowned: Set<RedirectTarget>
  /// How an operator readmits a disowned node.
  private let remedy: String

  init(disowned: Set<RedirectTarget>, stateFile: String?) {
    self.disowned = disowned
    remedy =
      stateFile.map { "stop the redirector and delete its --state-file, \(redacted($0))" }
      ?? "restart the redirector"
  }

  func isDisowned(_ node: Node) -> Bool {
    !disowned.isEmpty && node.allTargets.contains(where: disowned.contains)
  }

  mutating func count(_ nodes: [Node], target: RedirectTarget?, now: MonotonicTime) {
    let voters = nodes.filter { $0.mayVote && $0.isServing }
    let active = nodes.filter { $0.health == .active && $0.mayBeTarget }
    outvoted = []
    let tallies = active.filter { !isDisowned($0) }.map { Tally(for: $0, among: voters) }
    if let best = tallies.max() {
      let losers = active.filter { $0.leader != nil && Tally(for: $0, among: voters) < best }
      outvoted = Set(losers.map(\.target))
    }
    // A vote is missing while its node is queried again.
    if !voters.contains(where: \.awaitsLeader) { disownLosers(target: target, now: now) }
    // Before the first list, no node is known.
    guard !nodes.isEmpty else { return }
    disowned = disowned.filter { url in
      guard let node = nodes.first(where: { $0.allTargets.contains(url) }) else { return false }
      return !hasRejoined(node, voters: voters)
    }
  }

  /// The node with the result of the last count.
  func applied(to node: Node) -> Node {
    var node = node
    node.isOutvoted = outvoted.contains(node.target)
    if node.mayBeTarget, isDisowned(node) {
      let reason =
        "\(node.target.authority) may be a clone, as others named another leader; "
        + "if it is the right one, \(remedy)"
      node.claim = .excluded(Rejection(.cluster, reason))
    }
    return node
  }

  private mutating func disownLosers(target: RedirectTarget?, now: MonotonicTime) {
    outvotedSince = outvotedSince.filter { outvoted.contains($0.key) }
    for loser in outvoted {
      let since = outvotedSince[loser] ?? now
      outvotedSince[loser] = since
      let isFinal = loser == target || now - since >= Self.disownTime
      if isFinal { disowned.insert(loser) }
    }
  }

  /// A clone never becomes a standby, and no majority names it.
  private func hasRejoined(_ node: Node, voters: [Node]) -> Bool {
    if node.isServing, node.state != .active { return true }
    return Tally(for: node, among: voters).isMajority(of: voters) && !outvoted.contains(node.target)
  }
}
