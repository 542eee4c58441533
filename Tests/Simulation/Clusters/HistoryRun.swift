import TestSupport

@testable import Discovery

/// The world of one `ClusterHistory`, and the steps from which histories are built.
final class HistoryRun {
  let world: ClusterWorld
  private var random: SplitMix

  init(_ history: ClusterHistory, seed: UInt64) throws {
    random = SplitMix(seed: seed)
    world = try ClusterWorld(Self.settings(for: history, &random))
    world.wrongNodes = []
    world.checksRecords = false
    world.balancer.requests = random.below(8)
    for index in world.nodes.indices { world.nodes[index].latency = Int64(2 + random.below(30)) }
  }

  private static func settings(for history: ClusterHistory, _ random: inout SplitMix)
    -> ClusterSettings
  {
    let eitherMode: ClusterSettings.Mode = random.below(2) == 0 ? .direct : .seed
    let usesBalancer = random.below(2) == 0
    let layout: (mode: ClusterSettings.Mode, nodeCount: UInt8, seeds: ClusterSettings.Seeds) =
      switch history {
      case .rebootBesideStray, .listedClone, .plannedReplacement: (eitherMode, 4, .all)
      case .crashBehindBalancer, .coldStartBehindBalancer: (.seed, 4, .balancer)
      case .restoredClone: (.seed, 4, usesBalancer ? .balancer : .first)
      case .forcedRestore: (eitherMode, 3, usesBalancer ? .balancer : .all)
      case .restartedDevServer: (eitherMode, 1, .all)
      case .balancerAsAPIAddress: (.seed, 3, .balancer)
      case .reusedAddress, .unsealedAfterCutOver, .blueGreen: (.seed, 4, .balancer)
      case .survivorWithoutQuorum: (.seed, 5, .balancer)
      case .recoveredNode: (eitherMode, 3, .all)
      case .lostRegistration: (.verified, 3, .all)
      }
    var settings = ClusterSettings(
      mode: layout.mode, nodeCount: layout.nodeCount, seeds: layout.seeds, &random)
    settings.seedCount = 3
    return settings
  }

  func flipCoin() -> Bool { random.below(2) == 0 }

  /// The seed is a DNS name for these nodes, or a load balancer that may hide the standbys.
  func chooseSeed(for members: [Int]) {
    switch random.below(3) {
    case 0: world.names.seedRecords = members
    case 1: world.balancer.hidesStandbys = true
    default: break
    }
    moveSeed(to: members)
  }

  func moveSeed(to members: [Int]) {
    if world.names.seedRecords == nil {
      world.balancer.pool = members
    } else {
      world.names.seedRecords = members
    }
  }

  /// The nodes become one cluster, led by the first.
  func cluster(_ members: [Int], id: String = ClusterNode.firstCluster, isWrong: Bool = false) {
    world.electionCount += 1
    for index in members {
      world.nodes[index].clusterID = id
      world.nodes[index].leader = world.nodes[members[0]].name
      world.nodes[index].state = index == members[0] ? .active : .standby
      world.nodes[index].reach = .healthy
      world.nodes[index].activeSince = world.electionCount * 10
      if isWrong { world.wrongNodes?.insert(world.nodes[index].name) }
    }
  }

  /// Consul lists exactly these nodes, each with the tag of its present state.
  func register(_ members: [Int]) {
    world.consul.index += 1
    for index in world.nodes.indices {
      world.nodes[index].isRegistered = members.contains(index)
      world.nodes[index].tag = world.nodes[index].state == .active ? "active" : "standby"
    }
    world.wakeQueries()
  }

  func crash(_ members: [Int]) {
    for index in members { world.nodes[index].reach = .refusing }
  }

  /// The nodes run, and are sealed.
  func seal(_ members: [Int]) {
    for index in members {
      world.nodes[index].reach = .healthy
      world.nodes[index].state = .sealed
    }
  }

  func step(lasting: Int64 = 0, _ change: () -> Void) throws {
    change()
    try world.advance(Int64(random.below(3000)))
    if random.below(3) == 0 { try world.restart() }
    try world.advance(lasting + Int64(random.below(1000)))
  }

  /// This node has the clients after ten seconds.
  func expect(_ index: Int) throws {
    try world.advance(10_000)
    try requireTarget(index)
  }

  /// This node gets the clients within 90 seconds.
  func expectTakeover(by index: Int) throws {
    let deadline = world.now + Liveness.stableTime
    while !isTarget(index), world.now < deadline { try world.advance(1000) }
    try requireTarget(index)
  }

  /// Clients get 503, with a reason that names this option.
  func expectNoTarget(naming option: String) throws {
    let reason = world.cell.load().status.lastError ?? "no reason"
    guard world.published == nil, reason.contains(option) else {
      throw Violation("a 503 for lack of evidence names the remedy", reason)
    }
  }

  private func isTarget(_ index: Int) -> Bool {
    world.publishedKey == world.key(of: world.nodes[index])
  }

  private func requireTarget(_ index: Int) throws {
    guard isTarget(index) else {
      throw Violation(
        "each history ends at the right node",
        "\(world.nodes[index].name), but published is \(world.published?.name ?? "none")")
    }
  }
}
