@testable import Discovery

/// Events in the life of a cluster whose right outcome is known. The pauses and the order of
/// responses are random, and the redirector may restart between any two steps.
enum ClusterHistory: CaseIterable {
  case rebootBesideStray, crashBehindBalancer, coldStartBehindBalancer, restoredClone, listedClone,
    forcedRestore, plannedReplacement, restartedDevServer, balancerAsAPIAddress
  case reusedAddress, unsealedAfterCutOver, survivorWithoutQuorum, blueGreen, recoveredNode
  case lostRegistration

  func run(seed: UInt64, isTracing: Bool) throws {
    let run = try HistoryRun(self, seed: seed)
    let world = run.world
    world.isTracing = isTracing
    switch self {
    case .rebootBesideStray:
      run.cluster([3], id: "stray", isWrong: true)
      try run.expect(0)
      for index in 0..<3 { try run.step { world.nodes[index].reach = .refusing } }
      for index in 0..<3 { try run.step { run.seal([index]) } }
      try run.step(lasting: 40_000) {}
      run.cluster([1, 0, 2])
      try run.expect(1)
    case .crashBehindBalancer:
      run.crash([3])
      try run.expect(0)
      run.cluster([3], id: "stray", isWrong: true)
      // The balancer may pass only active nodes, and the stray may be new to its pool.
      if run.flipCoin() { try run.step {} }
      if run.flipCoin() { world.balancer.pool = [0, 3] }
      try run.step(lasting: 15_000) { world.nodes[0].reach = run.flipCoin() ? .refusing : .hung }
      run.cluster([1, 2])
      world.balancer.pool = nil
      try run.expect(1)
    case .coldStartBehindBalancer:
      run.cluster([3], id: "stray", isWrong: true)
      try run.expect(0)
    case .restoredClone:
      // Only the clone's nodes are seeds. Until its first election they name the source's leader.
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
      run.seal([2, 3])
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
    case .reusedAddress: try Self.reuseAddress(run)
    case .unsealedAfterCutOver: try Self.unsealAfterCutOver(run)
    case .survivorWithoutQuorum: try Self.leaveSurvivor(run)
    case .blueGreen: try Self.moveToGreen(run)
    case .recoveredNode: try Self.recoverOutvotedNode(run)
    case .lostRegistration: try Self.loseRegistration(run)
    }
  }

  /// Consul loses the active node, or all nodes, and the redirector restarts. While it is down the
  /// next time, a listed node takes over, and the saved node is a deposed leader or another cluster's.
  private static func loseRegistration(_ run: HistoryRun) throws {
    let world = run.world
    try run.expect(0)
    try run.step { run.register(run.flipCoin() ? [] : [1, 2]) }
    try world.restart()
    try run.expect(0)
    guard world.cell.load().status.warnings.contains(.activeNodeDeregistered) else {
      throw Violation("an active node that Consul has lost raises a warning", "no warning")
    }
    let isReplaced = run.flipCoin()
    run.cluster([0], id: isReplaced ? "staging" : ClusterNode.firstCluster, isWrong: true)
    if isReplaced {
      try world.restart()
      try world.advance(Int64(ClusterAffinity.takeoverDelay.wholeMilliseconds) + 5000)
    }
    run.cluster([1, 2])
    run.register([1, 2])
    try world.restart()
    try run.expect(1)
  }

  /// A past leader's address goes to a staging node. Then production has an election.
  private static func reuseAddress(_ run: HistoryRun) throws {
    run.chooseSeed(for: [0, 1, 2])
    try run.expectTakeover(by: 0)
    run.crash([0])
    run.cluster([1, 2])
    run.moveSeed(to: [1, 2])
    try run.expect(1)
    try run.step { run.cluster(run.flipCoin() ? [0, 3] : [3, 0], id: "staging", isWrong: true) }
    try run.step(lasting: 35_000) { run.crash(run.flipCoin() ? [1] : [1, 2]) }
    run.cluster([2, 1])
    try run.expect(2)
  }

  /// The old cluster is unsealed after a cut-over. Then the new one has an election.
  private static func unsealAfterCutOver(_ run: HistoryRun) throws {
    run.cluster([2, 3], id: "new")
    run.chooseSeed(for: [0, 1])
    try run.expectTakeover(by: 0)
    try run.step { run.seal([0, 1]) }
    try run.step { run.moveSeed(to: [2, 3]) }
    try run.expectTakeover(by: 2)
    try run.step { run.cluster([0, 1], isWrong: true) }
    try run.step(lasting: 35_000) { run.crash(run.flipCoin() ? [2] : [2, 3]) }
    run.cluster([3, 2], id: "new")
    try run.expect(3)
  }

  /// Two of three nodes die, and the seed moves to a new cluster. The survivor is a past leader.
  private static func leaveSurvivor(_ run: HistoryRun) throws {
    run.cluster([3, 4], id: "new")
    run.chooseSeed(for: [0, 1, 2])
    try run.expectTakeover(by: 0)
    try run.step {
      run.crash([1, 2])
      run.world.nodes[0].state = .standby
      run.world.nodes[0].leader = nil
    }
    try run.step { run.moveSeed(to: [3, 4]) }
    try run.expectTakeover(by: 3)
  }

  /// The seed moves to green while blue runs.
  private static func moveToGreen(_ run: HistoryRun) throws {
    run.cluster([2, 3], id: "green")
    run.chooseSeed(for: [0, 1])
    try run.expectTakeover(by: 0)
    try run.step { run.moveSeed(to: [2, 3]) }
    try Liveness(world: run.world).check()
    try run.expectTakeover(by: 2)
  }

  /// A node that was recovered with peers.json is outvoted, and later alone.
  private static func recoverOutvotedNode(_ run: HistoryRun) throws {
    run.cluster([2], isWrong: true)
    try run.expect(0)
    try run.step(lasting: 5000) { run.crash([0, 1]) }
    try run.expectNoTarget(naming: "--state-file")
    run.world.wrongNodes = []
    try run.world.restart(from: SavedState(options: run.world.machine.savedState.options))
    try run.expect(2)
  }
}
