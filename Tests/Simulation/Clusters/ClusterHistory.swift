@testable import Discovery

/// Events in the life of a cluster whose right outcome is known. The pauses and the order of
/// responses are random, and the redirector may restart between any two steps.
enum ClusterHistory: CaseIterable {
  case rebootBesideStray, crashBehindBalancer, coldStartBehindBalancer, restoredCopy, listedClone,
    forcedRestore, plannedReplacement, restartedDevServer, balancerAsAPIAddress

  func run(seed: UInt64, isTracing: Bool) throws {
    let run = try Run(self, seed: seed)
    let world = run.world
    world.isTracing = isTracing
    switch self {
    case .rebootBesideStray:
      run.cluster([3], id: "stray", isWrong: true)
      try run.expect(0)
      for index in 0..<3 { try run.step { world.nodes[index].reach = .refusing } }
      for index in 0..<3 {
        try run.step { (world.nodes[index].reach, world.nodes[index].state) = (.well, .sealed) }
      }
      try run.step(lasting: 40_000) {}
      run.cluster([1, 0, 2])
      try run.expect(1)
    case .crashBehindBalancer:
      try run.expect(0)
      run.cluster([3], id: "stray", isWrong: true)
      // The balancer may pass only active nodes, and the stray may be new to its pool.
      if seed & 8 == 0 { try run.step {} }
      if seed & 16 == 0 { world.balancer.pool = [0, 3] }
      try run.step(lasting: 15_000) { world.nodes[0].reach = seed & 4 == 0 ? .refusing : .hung }
      run.cluster([1, 2])
      world.balancer.pool = nil
      try run.expect(1)
    case .coldStartBehindBalancer:
      run.cluster([3], id: "stray", isWrong: true)
      try run.expect(0)
    case .restoredCopy:
      // Only the copy's nodes are seeds. Until its first election they name the source's leader.
      run.cluster([3, 0, 1, 2])
      world.balancer.pool = [0, 1, 2]
      try run.step {}
      run.cluster([0, 1, 2])
      try run.expect(0)
      world.wrongNodes = [world.nodes[3].name]
      try run.step(lasting: 15_000) { world.nodes[0].reach = .refusing }
      run.cluster([1, 2])
      try run.expect(1)
    case .listedClone:
      run.cluster([3], isWrong: true)
      try run.expect(0)
      try run.step(lasting: 15_000) { world.nodes[0].reach = .refusing }
      run.cluster([1, 2])
      try run.expect(1)
    case .forcedRestore:
      try run.expect(0)
      for index in 0..<3 { try run.step { world.nodes[index].state = .sealed } }
      run.cluster([0, 1, 2], id: "restored")
      try run.expect(0)
    case .plannedReplacement:
      try run.expect(0)
      run.cluster([2, 3], id: "new")
      try run.step {}
      try run.expect(0)
      for index in 0..<2 { try run.step { world.nodes[index].reach = .refusing } }
      try run.expect(2)
    case .restartedDevServer:
      try run.expect(0)
      try run.step { world.nodes[0].reach = .refusing }
      run.cluster([0], id: "new")
      try run.expect(0)
    case .balancerAsAPIAddress:
      for index in 0..<3 { world.nodes[index].leaderAlias = ClusterBalancer.name }
      // Clients go there until the samples have shown what it is.
      world.wrongNodes = nil
      world.checksRecords = false
      try world.advance(5000)
      world.wrongNodes = []
      try world.advance(70_000)
    }
  }

  private final class Run {
    let world: ClusterWorld
    private var random: SplitMix

    init(_ history: ClusterHistory, seed: UInt64) throws {
      random = SplitMix(seed: seed)
      let (direct, seeds): (UInt8, UInt8) = (2, 3)
      let either = random.byte() & 1 == 0 ? direct : seeds
      let (all, balancer): (UInt8, UInt8) = (2 << 5, 3 << 5)
      let (mode, count, seedKind): (UInt8, UInt8, UInt8) =
        switch history {
        case .rebootBesideStray, .listedClone, .plannedReplacement: (either, 4, all)
        case .crashBehindBalancer, .coldStartBehindBalancer: (seeds, 4, balancer)
        case .restoredCopy: (seeds, 4, random.byte() & 1 == 0 ? balancer : 0)
        case .forcedRestore: (either, 3, random.byte() & 1 == 0 ? balancer : all)
        case .restartedDevServer: (either, 1, all)
        case .balancerAsAPIAddress: (seeds, 3, balancer)
        }
      var settings = ClusterSettings([
        mode, count - 1, 0, 0, random.byte(), random.byte(), seedKind,
      ])
      if history == .restoredCopy, seedKind == 0 { settings.seedCount = 3 }
      world = try ClusterWorld(settings)
      (world.wrongNodes, world.checksRecords) = ([], false)
      world.balancer.requests = random.below(8)
      for index in world.nodes.indices { world.nodes[index].latency = Int64(2 + random.below(30)) }
      if history == .crashBehindBalancer { world.nodes[3].reach = .refusing }
      if history == .plannedReplacement {
        (world.nodes[2].state, world.nodes[3].state) = (.sealed, .sealed)
      }
    }

    /// The nodes become one cluster, led by the first.
    func cluster(_ members: [Int], id: String = ClusterNode.firstCluster, isWrong: Bool = false) {
      world.electionCount += 1
      for index in members {
        (world.nodes[index].clusterID, world.nodes[index].leader) = (
          id, world.nodes[members[0]].name
        )
        (world.nodes[index].state, world.nodes[index].reach) = (
          index == members[0] ? .active : .standby, .well
        )
        world.nodes[index].activeSince = world.electionCount * 10
        if isWrong { world.wrongNodes?.insert(world.nodes[index].name) }
      }
    }

    func step(lasting: Int64 = 0, _ change: () -> Void) throws {
      change()
      try world.advance(Int64(random.below(3000)))
      if random.below(3) == 0 { try world.restart() }
      try world.advance(lasting + Int64(random.below(1000)))
    }

    /// This node gets the clients within ten seconds.
    func expect(_ index: Int) throws {
      try world.advance(10_000)
      guard world.publishedKey == world.key(of: world.nodes[index]) else {
        throw Violation(
          "each history ends at the right node",
          "\(world.nodes[index].name), but published is \(world.published?.name ?? "none")")
      }
    }
  }
}
