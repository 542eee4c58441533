@testable import Discovery

/// Checks that memory does not outrank the configuration: after 90 stable seconds, a long-running,
/// a restarted and a new redirector agree. The world does not change, so they run one by one.
struct Liveness {
  static let stableTime: Int64 = 90_000
  private static let comparisonInterval: Int64 = 3000

  let world: ClusterWorld

  func check() throws {
    guard isConfigurationDecisive else { return }
    world.checksRecords = false
    let earlyState = world.machine.savedState
    try world.advance(Self.stableTime)
    guard !isLeaderDistrusted else { return }
    let target = world.publishedKey
    let lateState = world.machine.savedState
    try expect(target, from: earlyState, "one restarted at once")
    try expect(target, from: lateState, "one restarted later")
    try expect(target, from: SavedState(options: lateState.options), "a new one")
  }

  /// Of a source and its clone, one stops for good. The other gets the clients, with no operator.
  func checkSurvivor() throws {
    guard !world.settings.hasSecondCluster else { return }
    world.checksRecords = false
    let cloneSurvives = world.settings.randomSeed & 1 == 1
    for index in world.nodes.indices {
      world.nodes[index].reach = world.nodes[index].isClone == cloneSurvives ? .healthy : .refusing
      if world.nodes[index].state == .sealed { world.nodes[index].state = .standby }
    }
    world.stabilize()
    // An outvoted node that is left alone stays out.
    let survivors = world.configuredNodes.filter(\.isServing)
    guard survivors.count > 1, let leader = survivors.first(where: \.reportsActive) else { return }
    let deadline = world.now + Self.stableTime
    while world.now < deadline {
      try world.advance(Self.comparisonInterval)
      if world.publishedKey == world.key(of: leader) { return }
    }
    throw Violation(
      "if a source or its clone stops, the other gets the clients",
      "\(leader.name), but published is \(world.publishedKey ?? "none")")
  }

  private func expect(_ target: String?, from state: SavedState, _ label: String) throws {
    try world.restart(from: state)
    let deadline = world.now + Self.stableTime
    while world.now < deadline {
      try world.advance(Self.comparisonInterval)
      if world.publishedKey == target { return }
    }
    guard !isLeaderDistrusted else { return }
    throw Violation(
      "redirectors agree after 90 stable seconds",
      "the long-running one has \(target ?? "none"), \(label) \(world.publishedKey ?? "none")")
  }

  // MARK: The exceptions that the comment of ClusterAffinity lists

  /// The configured addresses show exactly one cluster that may get clients.
  private var isConfigurationDecisive: Bool {
    let shown = Set(world.configuredNodes.filter(\.isServing).map(\.clusterID))
    return world.settings.pinsCluster ? shown.contains(ClusterNode.firstCluster) : shown.count == 1
  }

  /// The configured addresses lead to a known stray, to one node in place of several, to another
  /// cluster whose leader is excluded, or to a node that may be a clone.
  private var isLeaderDistrusted: Bool {
    let shown = world.configuredNodes.filter(\.isServing)
    let leaders = world.nodes.filter { node in
      node.reportsActive && shown.contains { $0.knownLeader == node.name }
    }
    if leaders.contains(where: world.isDisowned) { return true }
    if leaders.contains(where: isExcludedLeaderOfAnotherCluster) { return true }
    guard !world.settings.pinsCluster, shown.count == 1, shown[0].state == .active else {
      return false
    }
    guard let inUse = world.machine.savedState.cluster else { return false }
    if inUse.beside.contains(shown[0].clusterID) { return true }
    let hasHadSeveral = !inUse.single && world.nodes.count > 1
    return hasHadSeveral && inUse.id != shown[0].clusterID && !world.hasBalancerAsSeed
  }

  private func isExcludedLeaderOfAnotherCluster(_ node: ClusterNode) -> Bool {
    guard let inUse = world.machine.savedState.cluster?.id, node.clusterID != inUse else {
      return false
    }
    return !node.isAllowed || world.isOurs(node, key: world.key(of: node))
  }
}
