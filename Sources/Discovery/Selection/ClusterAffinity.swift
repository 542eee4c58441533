import Redirect
import Sys

/// Keeps clients, and their tokens, with one cluster when the members belong to several: a node
/// that was initialized by mistake, an old primary after a DR promotion, a performance secondary.
///
/// The cluster of the last target stays the only eligible one while any of its listed nodes serves.
/// Otherwise, and at the start, the one with most serving nodes is.
struct ClusterAffinity {
  /// A listed node.
  struct Vote {
    /// Nil if it is not serving, or reports none.
    let clusterID: String?
    /// Nil before its first result.
    let probedAt: MonotonicTime?
  }

  enum Standing: Equatable {
    case eligible
    /// The results that are still to come may decide for another cluster.
    case undecided
    case excluded(String)
  }

  private enum Choice: Equatable {
    case cluster(String)
    case undecided
    case tie
  }

  private let pinned: String?
  /// The cluster of the last target.
  private(set) var current: String?
  /// Since when no listed node of `current` has been serving.
  private var lostAt: MonotonicTime?
  private var choice = Choice.undecided
  /// The clusters that have serving nodes, sorted.
  private(set) var clusters: [String] = []

  init(pinned: String?) {
    self.pinned = pinned?.lowercased()
  }

  /// The serving clusters that get no clients.
  var others: [String] { choice == .undecided ? [] : clusters.filter { choice != .cluster($0) } }

  /// - Parameter expectsMore: the source may be about to list another node.
  mutating func update(_ votes: [Vote], expectsMore: Bool, now: MonotonicTime) {
    let counts = Dictionary(votes.compactMap(\.clusterID).map { ($0, 1) }, uniquingKeysWith: +)
    clusters = counts.keys.sorted()
    if let id = pinned ?? current, pinned != nil || counts[id] != nil {
      (choice, lostAt) = (.cluster(id), nil)
      return
    }
    if current != nil, lostAt == nil { lostAt = now }
    // A node that was sealed or down at its last probe may be serving the lost cluster by now.
    let awaited = votes.count { vote in
      vote.clusterID == nil && vote.probedAt.map { $0 < lostAt ?? .zero } ?? true
    }
    let pending = awaited + (expectsMore ? 1 : 0)
    let ranked = counts.sorted { $0.value > $1.value }
    guard let first = ranked.first, current == nil || awaited == 0 else {
      return choice = .undecided
    }
    let lead = first.value - (ranked.dropFirst().first?.value ?? 0)
    choice = lead > pending ? .cluster(first.key) : pending > 0 ? .undecided : .tie
  }

  /// The standing of a serving node. One that reports no cluster cannot be told from the others.
  func standing(of id: String?) -> Standing {
    if let pinned, id != pinned {
      return .excluded("it belongs to another cluster (\(id ?? "no cluster_id")) than --cluster-id")
    }
    guard let id, id != current else { return .eligible }
    return switch choice {
    case .cluster(id): .eligible
    case .cluster: .excluded("it belongs to another cluster (\(id))")
    case .undecided: .undecided
    case .tie:
      .excluded("its cluster (\(id)) has no more unsealed nodes than another; set --cluster-id")
    }
  }

  /// Adopts the cluster of the target.
  ///
  /// - Returns: the cluster that it replaces, if any.
  mutating func follow(_ id: String?) -> String? {
    guard let id, id != current else { return nil }
    defer { (current, lostAt) = (id, nil) }
    return current
  }

  /// Excludes the nodes of other clusters.
  ///
  /// - Returns: the targets of those, and of the nodes that are undecided.
  mutating func apply(
    to nodes: inout [Selection.Node], _ prober: Prober, published: ActiveNode?, expectsMore: Bool,
    now: MonotonicTime
  ) -> Set<RedirectTarget> {
    let voters = nodes.indices.compactMap { index -> (index: Int, probed: ProbedNode)? in
      // A seed is a node of its cluster, although it is no target.
      guard (nodes[index].claim.exclusion?.reason ?? .seed) == .seed else { return nil }
      return prober.node(at: nodes[index].node.target).map { (index, $0) }
    }
    let votes = voters.filter { nodes[$0.index].isListed }.map { index, probed in
      // A member whose name does not resolve has no probe to wait for.
      let isUnresolved = probed.member.knownEndpoint == nil && probed.result != .pending
      return Vote(
        clusterID: nodes[index].health == .down ? nil : probed.clusterID,
        probedAt: isUnresolved ? now : probed.probedAt)
    }
    update(votes, expectsMore: expectsMore, now: now)
    var foreign: Set<RedirectTarget> = []
    for (index, probed) in voters where probed.result.state.isServing {
      let target = probed.member.target
      switch standing(of: probed.clusterID) {
      case .eligible: continue
      case .undecided where target != published?.target: nodes[index].health = .notProbed
      case .undecided:
        nodes[index].claim = .excluded(Rejection(.cluster, "its cluster has changed"))
      case .excluded(let reason): nodes[index].claim = .excluded(Rejection(.cluster, reason))
      }
      foreign.insert(target)
    }
    return foreign
  }
}
