/// Records which cluster each node has reported, and checks that clients stay with one cluster.
struct AffinityRecords {
  /// The `cluster_id` of each node that was serving when it last told its state.
  var reported: [String: String] = [:]
  /// The cluster of the last target.
  private(set) var current: String?
  /// Two members have reported that cluster at the same time, and one of them as a standby.
  private var hasHadSeveral = false
  /// Since when each member has been serving and reachable.
  private var servingSince: [String: Int64] = [:]
  /// A probe has been slow, so the count of nodes may have had to wait for it.
  private var hasStalled = false

  /// The time in which every node is probed anew: an open probe's timeout or `Retry-After`, and the
  /// next probe's timeout.
  private static let roundTime: Int64 = 5000

  var restarted: AffinityRecords {
    var new = AffinityRecords()
    new.current = current
    new.hasHadSeveral = hasHadSeveral
    return new
  }

  mutating func keep(_ keys: [String]) { reported = reported.filter { keys.contains($0.key) } }

  mutating func restartDeadlines() { servingSince = [:] }

  /// Whether an active node has to be eligible. One that only wins by a majority need not be.
  func mustAccept(_ node: ClusterNode, _ world: ClusterWorld, isDown: (String) -> Bool) -> Bool {
    if world.settings.pinsCluster { return node.clusterID == ClusterNode.firstCluster }
    if node.clusterID == current { return true }
    // `ClusterHistory` checks when a lone node is followed.
    let hasStandby = world.nodes.contains {
      $0.state != .active && $0.isServing && reported[world.key(of: $0)] == node.clusterID
        && !isDown(world.key(of: $0))
    }
    return !world.isWaitingForNames && (current == nil || hasStandby)
      && !reported.contains { $0.value != node.clusterID && !isDown($0.key) }
  }

  /// How many milliseconds longer it may take to find a node whose cluster has yet to be chosen.
  func allowance(for node: ClusterNode, _ world: ClusterWorld) -> Int64 {
    if node.clusterID == current { return 0 }
    return hasStalled || current != nil ? Self.roundTime : 0
  }

  /// - Parameters:
  ///   - serving: the members that really serve, and respond at once.
  ///   - voters: the members whose last probe has reported a cluster.
  ///   - active: the nodes whose last probe has reported them as active.
  ///   - mayHaveHiddenStandby: whether the target may have a standby that is not probed.
  mutating func check(
    _ target: String?, serving: [ClusterNode], voters: [String], active: Set<String>,
    mayHaveHiddenStandby: Bool, _ world: ClusterWorld
  ) throws {
    hasStalled = hasStalled || world.isWaitingForAnyNode
    servingSince = Dictionary(
      uniqueKeysWithValues: serving.map(world.key(of:)).map { ($0, servingSince[$0] ?? world.now) })
    if let current, size(of: current, among: voters, active: active) > 1 { hasHadSeveral = true }
    guard let target, let id = reported[target], id != current else { return }
    defer {
      current = id
      hasHadSeveral = false
    }
    if world.settings.pinsCluster {
      if id == ClusterNode.firstCluster { return }
      throw Violation("only the cluster of --cluster-id is published", target)
    }
    let isAlone = size(of: id, among: Array(reported.keys), active: active) == 1
    if hasHadSeveral, isAlone, !mayHaveHiddenStandby {
      throw Violation("one node never replaces a cluster that has had several", target)
    }
    if let current {
      let steady = serving.filter { $0.clusterID == current }.map(world.key(of:))
        .filter { key in
          guard let since = servingSince[key] else { return false }
          return world.now - since > Self.roundTime
        }
      if let key = (voters.filter { reported[$0] == current } + steady).min() {
        throw Violation(
          "no other cluster is published while a node of the present one serves",
          "\(key) serves, but published is \(target)")
      }
    }
    // With seeds, nodes count that were only named.
    // The active nodes of a cluster count as one, which may have several addresses.
    let rest = voters.filter { reported[$0] != id }
    let leaders = rest.count { world.node(withKey: $0)?.state == .active }
    let others = rest.count - max(0, leaders - 1)
    if world.settings.mode != .seed, others > 0,
      others >= reported.values.count(where: { $0 == id })
    {
      throw Violation("the cluster with most unsealed nodes is chosen", target)
    }
  }

  /// The active nodes count as one.
  private func size(of id: String, among keys: [String], active: Set<String>) -> Int {
    let members = keys.filter { reported[$0] == id }
    return members.count - max(0, members.count(where: active.contains) - 1)
  }
}
