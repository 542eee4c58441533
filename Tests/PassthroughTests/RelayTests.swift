import Passthrough
import Redirect
import RelaySimulation
import Sys
import Testing

/// The port is served by the first node. Every step also checks the simulator's invariants.
private func servedWorld(
  slots: Int = 16, change: (inout PassthroughSettings) -> Void = { _ in }
) throws -> RelayWorld {
  let world = try RelayWorld(slots: slots, change: change)
  try world.publish(world.nodes[0])
  return world
}

struct RelayFailoverTests {
  let world: RelayWorld
  var old: RelayNode { world.nodes[0] }
  var successor: RelayNode { world.nodes[1] }

  init() throws { world = try servedWorld() }

  @Test(arguments: [NodeState.refusing, .unreachable, .sealed, .standby], [false, true])
  func aSlowCallIsDeliveredWhileThereIsNoSuccessor(state: NodeState, isTLS: Bool) throws {
    let client = try world.call(isTLS: isTLS, delay: .seconds(6))
    old.closeListener()
    old.state = state
    try world.publish(nil)
    try world.advance(by: .seconds(7))
    #expect(client.isServed)
    #expect(world.closes == ["node_changed": 1])
  }

  @Test func theClientsOfAFrozenNodeAreFreedFiveSecondsAfterTheElection() throws {
    old.isFrozen = true
    let client = try world.call()
    old.state = .unreachable
    try world.publish(nil)
    try world.advance(by: .seconds(20))
    try world.publish(successor)
    try world.advance(by: .milliseconds(4900))
    #expect(!client.isDisconnected)
    try world.advance(by: .milliseconds(200))
    #expect(client.isDisconnected)
    #expect(world.closes == ["node_changed": 1])
  }

  @Test(arguments: [(NodeState.unreachable, true), (.sealed, true), (.critical, false)])
  func anIdleRelayIsClosedOnceItsNodeIsKnownNotToBeActive(state: NodeState, isClosed: Bool) throws {
    let client = try world.call()
    old.state = state
    try world.publish(nil)
    try world.advance(by: .milliseconds(100))
    #expect(client.isDisconnected == isClosed)
  }

  @Test func aRoutesNewFirstAddressWinsOverTheOneThatLastWorked() throws {
    try world.publish(old, at: [old, successor])
    #expect(try world.call().isServed)
    old.isFrozen = true
    try world.publish(old, at: [successor, old])
    #expect(try world.call().isServed)
  }

  @Test func aNodeThatIsElectedAgainKeepsItsRelays() throws {
    let client = try world.call(delay: .seconds(8))
    old.state = .standby
    try world.publish(successor)
    try world.advance(by: .seconds(1))
    try world.publish(old)
    try world.advance(by: .seconds(20))
    #expect(client.isServed && !client.isDisconnected)
  }

  @Test(arguments: [([Suspicion.none], 0), ([.lasting, .none], 1)])
  func aHoldCountsOnlyIfTheSuspicionLasts(sequel: [Suspicion], holds: Int) throws {
    try world.setSuspicion(.brief)
    let client = try world.call()
    #expect(client.node == nil)
    for suspicion in sequel { try world.setSuspicion(suspicion) }
    #expect(client.isServed && world.holds == holds)
  }

  @Test func aSuspectNodeGetsNoNewClient() throws {
    try world.setSuspicion(.lasting)
    let client = try world.call()
    try world.advance(by: .seconds(5))
    #expect(client.node == nil)
    try world.publish(successor)
    #expect(client.node === successor && client.isServed)
  }
}

struct RelayTimeoutTests {
  /// Checks that the client is disconnected after this time, and not before.
  private func expectClose(
    of client: RelayClient, in world: RelayWorld, after time: Duration, reason: String
  ) throws {
    try world.advance(by: time - .milliseconds(50))
    #expect(!client.isDisconnected)
    try world.advance(by: .milliseconds(100))
    #expect(client.isDisconnected)
    #expect(world.closes == [reason: 1])
    #expect(world.resourcesInUse == [:])
  }

  @Test func aHoldWithoutANodeExpires() throws {
    let world = try RelayWorld { $0.hold = .exactly(.seconds(3)) }
    try expectClose(of: world.call(), in: world, after: .seconds(3), reason: "no_active_node")
  }

  @Test func withoutAHoldTheClientIsClosedAtOnce() throws {
    let world = try RelayWorld { $0.hold = .exactly(.zero) }
    #expect(try world.call().isDisconnected)
    #expect(world.closes == ["no_active_node": 1])
  }

  @Test func aDialThatKeepsFailingEndsWithTheHold() throws {
    let world = try servedWorld { $0.hold = .exactly(.seconds(3)) }
    world.nodes[0].closeListener()
    try expectClose(of: world.call(), in: world, after: .seconds(3), reason: "connect_failed")
  }

  @Test func aSilentClientIsClosed() throws {
    let world = try servedWorld()
    try expectClose(
      of: world.connect(), in: world, after: .seconds(10), reason: "handshake_timeout")
  }

  @Test func trafficRestartsTheIdleTimeout() throws {
    let world = try servedWorld { $0.idleTimeout = .seconds(30) }
    let client = try world.call()
    try world.advance(by: .seconds(29))
    try world.request(by: client)
    try expectClose(of: client, in: world, after: .seconds(30), reason: "idle_timeout")
  }

  @Test func aFullPortEvictsARelayThatHasBeenQuietForSevenSeconds() throws {
    let world = try servedWorld(slots: 2)
    let waiting = try world.call(delay: .seconds(60))
    let quiet = try world.call()
    let new = try world.call()
    try world.advance(by: .milliseconds(6900))
    #expect(!new.isServed)
    try world.advance(by: .milliseconds(500))
    #expect(new.isServed && quiet.isDisconnected && !waiting.isDisconnected)
    #expect(world.closes == ["evicted": 1])
  }

  @Test func aStopClosesARelayThatIsQuietForHalfOfItsTime() throws {
    let world = try servedWorld()
    let client = try world.call()
    try world.beginStop()
    try expectClose(of: client, in: world, after: .seconds(10), reason: "shutdown")
    #expect(world.hasStopped)
  }

  @Test func aStopResetsARequestAtItsDeadline() throws {
    let world = try servedWorld()
    let client = try world.call(delay: .seconds(60))
    try world.beginStop()
    try expectClose(of: client, in: world, after: .seconds(20), reason: "shutdown_timeout")
  }

  @Test func ourOwnSocketAcceptsUntilTheLastSecondOfAStop() throws {
    let world = try servedWorld()
    let polling = try world.call()
    try world.beginStop()
    for _ in 0..<37 {
      try world.advance(by: .milliseconds(500))
      try world.request(by: polling)
      let client = try world.call()
      #expect(client.isServed && polling.isServed)
      try world.close(client)
    }
    try world.advance(by: .milliseconds(750))
    #expect(polling.isDisconnected && world.hasStopped)
  }
}

struct RelaySimulationTests {
  @Test func noWorldCanGetThePortOfAnothersClosedNode() throws {
    let nodes = try RelayWorld().nodes + RelayWorld().nodes
    #expect(Set(nodes.map(\.identity.target.host)).count == nodes.count)
  }

  /// `scripts/simulate --relays` runs many more.
  @Test(arguments: 1...3 as ClosedRange<UInt64>)
  func invariantsHold(seed: UInt64) throws { try RelayHistory.run(seed: seed) }
}
