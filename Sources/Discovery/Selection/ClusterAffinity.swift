import Redirect
import Sys

/// Keeps clients, and their tokens, with one cluster when the members belong to several: a node
/// that was initialized by mistake, an old primary after a DR promotion, a performance secondary.
///
/// The cluster in use stays the only eligible one while any of its nodes serves. When none does, the
/// largest other cluster of several nodes follows it. A lone node is more likely a stray: see
/// `objection`. At the first start, the largest cluster is chosen.
struct ClusterAffinity {
  /// Longer than an election, in which a load balancer may hide all nodes of the old cluster.
  static let loneNodeDelay = Duration.seconds(30)
  /// The most addresses and other clusters that are remembered.
  private static let memoryMax = 64

  /// What is remembered of the cluster in use. It is part of the saved state.
  struct Memory: Codable, Equatable, Sendable {
    let id: String
    var addresses: [String] = []
    /// It has never been more than one configured node.
    var single = true
    /// The clusters that were seen serving at the same time.
    var beside: [String] = []
  }

  private enum Choice: Equatable {
    case cluster(String)
    /// The results that are still to come may decide.
    case undecided
    /// No cluster is eligible; with the reason for each.
    case none([String: String])
  }

  private let pinned: String?
  private(set) var current: Memory?
  /// Since when no node of `current` has been serving; at the first start, since then.
  private var openSince: MonotonicTime?
  private var choice = Choice.undecided
  /// Since when each cluster has had serving nodes.
  private var servingSince: [String: MonotonicTime] = [:]

  init(pinned: String?, current: Memory?) {
    (self.pinned, self.current) = (pinned?.lowercased(), current)
  }

  var clusters: [String] { servingSince.keys.sorted() }

  /// The serving clusters that get no clients.
  var others: [String] {
    clusters.filter {
      choice == .undecided ? current?.beside.contains($0) == true : choice != .cluster($0)
    }
  }

  /// Excludes the nodes of other clusters.
  ///
  /// - Parameter expectsMore: the source may be about to list another node.
  /// - Returns: the targets of the excluded nodes, and of those whose cluster is undecided.
  mutating func apply(
    to nodes: inout [Node], _ prober: Prober, current target: ActiveNode?, expectsMore: Bool,
    now: MonotonicTime
  ) -> Set<RedirectTarget> {
    let voters = nodes.filter(\.mayVote)
    let serving = Dictionary(grouping: voters.filter { $0.clusterID != nil }) { $0.clusterID ?? "" }
    servingSince = Dictionary(
      uniqueKeysWithValues: serving.keys.map { ($0, servingSince[$0] ?? now) })
    if let own = current.flatMap({ serving[$0.id] }) {
      openSince = nil
      // Older results may be of nodes that have gone since.
      let confirmed = own.compactMap { prober.node(at: $0.target)?.respondedAt }.max() ?? .zero
      remember(own, beside: servingSince.filter { $0.value < confirmed }.map(\.key))
      choice = .cluster(pinned ?? current?.id ?? "")
    } else {
      let since = openSince ?? now
      openSince = since
      // A node that was sealed or down at its last probe may be serving the old cluster by now.
      let awaited = voters.compactMap { prober.node(at: $0.target) }.filter {
        ($0.clusterID == nil || $0.mayBeBalancer)
          && !$0.isProbed(since: current == nil && !$0.mayBeBalancer ? .zero : since)
      }
      choice = choose(among: serving, awaited, expectsMore: expectsMore, waited: now - since)
    }
    var foreign: Set<RedirectTarget> = []
    for index in nodes.indices
    where nodes[index].state?.isServing == true
      && (nodes[index].claim.exclusion?.reason ?? .seed) == .seed
    {
      let id = nodes[index].clusterID
      if let reason = exclusion(of: id) {
        nodes[index].claim = .excluded(Rejection(.cluster, reason))
      } else if choice != .undecided || id == nil || id == current?.id {
        continue
      } else if nodes[index].target == target?.target {
        nodes[index].claim = .excluded(Rejection(.cluster, "its cluster has changed"))
      } else {
        nodes[index].health = .notProbed
      }
      foreign.insert(nodes[index].target)
    }
    return foreign
  }

  private func choose(
    among serving: [String: [Node]], _ awaited: [ProbedNode], expectsMore: Bool, waited: Duration
  ) -> Choice {
    // Only a node that hangs or is far away does not delay the first choice.
    let isImminent = awaited.contains { $0.mayBeBalancer || $0.timer.deadline != nil }
    if let pinned { return current == nil && isImminent ? .undecided : .cluster(pinned) }
    let pending = awaited.count + (expectsMore ? 1 : 0)
    guard !serving.isEmpty, !isImminent, current == nil || pending == 0 else { return .undecided }
    let objections = serving.compactMapValues { objection(to: $0, waited: waited) }
    // At the first start, all members come from the options.
    let ranked = serving.filter { objections[$0.key] == nil }.map { id, nodes in
      (
        id: id,
        score: Self.size(of: nodes)
          + (current != nil && nodes.contains { !$0.isLearned } ? 1000 : 0)
      )
    }.sorted { $0.score > $1.score }
    guard let first = ranked.first else { return .none(objections) }
    let lead = first.score - (ranked.dropFirst().first?.score ?? 0)
    if lead > pending { return .cluster(first.id) }
    return pending > 0 ? .undecided : .none(objections)
  }

  /// Why these nodes may not replace the cluster in use; nil if they may.
  private func objection(to nodes: [Node], waited: Duration) -> String? {
    guard let current, Self.size(of: nodes) == 1 else { return nil }
    let wasBeside = nodes.contains { current.beside.contains($0.clusterID ?? "") }
    // A seed's address may be a load balancer's, and then says nothing about the node.
    let hasOldAddress = nodes.filter { $0.claim.exclusion == nil }.flatMap(\.addresses).contains(
      where: current.addresses.contains)
    if current.single || (hasOldAddress && !wasBeside) { return nil }
    // A load balancer shows only the active node of a cluster that really replaces the old one.
    let isBehindSeed =
      nodes.allSatisfy { $0.isLearned || $0.claim.exclusion != nil }
      && nodes.contains { !$0.isLearned }
    if wasBeside, !isBehindSeed { return "is one node that served beside the old cluster" }
    return waited < Self.loneNodeDelay ? "is one node, and gets clients only after 30 s" : nil
  }

  /// All active members count as one node, which may have several addresses. A node that a standby
  /// names is not alone.
  private static func size(of nodes: [Node]) -> Int {
    let active = nodes.contains { $0.state == .active } ? 1 : 0
    let count = active + nodes.distinct.count { $0.state != .active }
    return max(count, nodes.contains(where: \.hasStandby) ? 2 : 1)
  }

  /// Nil if a serving node of this cluster is not excluded. One that reports no cluster cannot be
  /// told from the others.
  private func exclusion(of id: String?) -> String? {
    if let pinned, id != pinned {
      return "it belongs to another cluster (\(id ?? "no cluster_id")) than --cluster-id"
    }
    guard let id, id != current?.id else { return nil }
    return switch choice {
    case .cluster(id), .undecided: nil
    case .cluster: "it belongs to another cluster (\(id))"
    case .none(let objections):
      "set --cluster-id to use its cluster (\(id)), which "
        + (objections[id] ?? "has no more unsealed nodes than another")
    }
  }

  private mutating func remember(_ nodes: [Node], beside: [String] = []) {
    guard var memory = current else { return }
    func merged(_ old: [String], _ new: [String]) -> [String] {
      let all = Set(old + new)
      return Array((all.count > Self.memoryMax ? Set(new) : all).sorted().prefix(Self.memoryMax))
    }
    memory.addresses = merged(memory.addresses, nodes.flatMap(\.addresses))
    memory.single =
      memory.single && Self.size(of: nodes) == 1 && !nodes.contains(where: \.isLearned)
    memory.beside = merged(memory.beside, beside.filter { $0 != memory.id })
    current = memory
  }

  /// Adopts the cluster of the target.
  ///
  /// - Returns: the cluster that it replaces, if any.
  mutating func follow(_ id: String?, _ nodes: [Node]) -> String? {
    guard let id, id != current?.id else { return nil }
    let old = exchange(&current, with: Memory(id: id))
    openSince = nil
    remember(nodes.filter { $0.clusterID == id })
    return old?.id
  }
}
