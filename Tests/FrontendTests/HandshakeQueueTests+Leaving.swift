import Glibc
import Sys
import Testing

@testable import Frontend

// Tests of clients that leave before their handshake.
extension HandshakeQueueTests {
  @Test func clientsThatLeaveWhileTheyWaitAreCounted() throws {
    let fixture = try fixture()
    let clients = try (0..<4).map { _ in try Greeter(fixture) }
    for client in clients { try client.greet() }
    #expect(try begin(1, of: clients, fixture.worker) == [0])
    clock.advance(.milliseconds(51))
    #expect(try begin(1, of: clients, fixture.worker) == [1])
    #expect(fixture.worker.handshakes.isCrowded)
    clients[2].leave()
    clients[3].leave(withReset: true)
    try waitForEvents(2, fixture.worker)
    try fixture.worker.turn(waiting: 0)
    #expect(clients.map(\.end) == [nil, nil, .abandonedHandshake, .abandonedHandshake])
    // Nobody waits any more.
    #expect(!fixture.worker.handshakes.isCrowded && !fixture.worker.hasWork)
  }

  /// Each leaves in the turn after it was accepted, so none waits in the worker's queue for long.
  @Test func aQueueInTheKernelIsACrowdWhoseLeaversCostNoHandshake() throws {
    let fixture = try fixture { $0.acceptBudget = 2 }
    let worker = fixture.worker
    for number in 0..<40 as Range<UInt32> {
      try Greeter.greetAndLeave(fixture, from: 0x7F01_0000 + number)
    }
    while worker.listeners[0].socket.connectionsWaiting < 40 { sched_yield() }
    try worker.turn(waiting: 0)
    clock.advance(.milliseconds(51))
    while worker.listeners[0].socket.connectionsWaiting > 8 { try worker.turn(waiting: 0) }
    let closed = worker.control.counts.closed
    #expect(closed[.abandonedHandshake] >= 16 && worker.connections.count(.begun) == 0)
    #expect(closed[.endOfStream] + closed[.reset] + closed[.handshakeFailed] == 0)
  }

  @Test func whoHasLeftWhileItWaitedForAPlaceCostsNoHandshakeEither() throws {
    let fixture = try fixture { $0.connectionsMax = 1 }
    let (worker, first) = (fixture.worker, try Greeter(fixture))
    for number in 1...4 as ClosedRange<UInt32> {
      try Greeter.greetAndLeave(fixture, from: 0x7F01_0000 + number)
    }
    while worker.listeners[0].socket.connectionsWaiting < 4 { sched_yield() }
    while worker.admission.fullSince == nil { try worker.turn(waiting: 60_000) }
    first.connection.close(worker, .answered)
    while worker.listeners[0].socket.connectionsWaiting > 1 { try worker.turn(waiting: 0) }
    #expect(fixture.closed(.abandonedHandshake) >= 2 && fixture.closed(.endOfStream) == 0)
    // The log tells of all of them, though none has waited in the worker.
    #expect(worker.connectionLog.crowd?.lostBefore == 0 && worker.isStormy)
  }

  /// No event tells this worker that the queue is gone.
  @Test func aQueueThatAnotherWorkerHasAcceptedIsNoCrowd() throws {
    let fixture = try fixture { $0.acceptBudget = 2 }
    let (worker, socket) = (fixture.worker, fixture.worker.listeners[0].socket)
    let clients = try (0..<2).map { _ in try Greeter(fixture) }
    for _ in 0..<4 { _ = try fixture.connect() }
    while socket.connectionsWaiting < 4 { sched_yield() }
    try worker.turn(waiting: 0)
    while socket.connectionsWaiting > 0 { _ = socket.accept() }
    while worker.connections.count > 2 { try worker.turn(waiting: 0) }
    clock.advance(.milliseconds(51))
    for client in clients { try client.greet() }
    #expect(try begin(1, of: clients, worker) == [0])
    #expect(!worker.handshakes.isCrowded)
  }

  @Test func thoseThatLeaveAfterTheirTurnDoNotFillTheTableOfCheckers() throws {
    let fixture = try fixture()
    let worker = fixture.worker
    for number in 0..<UInt32(HealthCheckers.doubtfulMax + 5) {
      let client = try Greeter(fixture, from: 0x7F02_0000 + number)
      try client.greet()
      while !client.isBegun { try worker.turn(waiting: 0) }
      client.connection.close(worker, .noData)
    }
    #expect(
      worker.admission.healthCheckers.all(now: worker.now).count == HealthCheckers.doubtfulMax)
  }

  @Test func whoGreetsAndResetsAtOnceIsNoHealthCheck() throws {
    let fixture = try fixture()
    let client = try Greeter(fixture)
    try client.greet()
    client.leave(withReset: true)
    client.connection.breakOff(on: fixture.worker)
    #expect(client.end == .reset)
  }

  @Test(arguments: [true, false], [50, 51])
  func whoLeavesBeforeItWasKeptWaitingIsNotShed(resets: Bool, time: Int) throws {
    let fixture = try fixture()
    let clients = try (0..<2).map { _ in try Greeter(fixture) }
    for client in clients { try client.greet() }
    #expect(try begin(1, of: clients, fixture.worker) == [0])
    clock.advance(.milliseconds(time))
    clients[1].leave(withReset: resets)
    try waitForEvents(1, fixture.worker)
    try fixture.worker.turn(waiting: 0)
    #expect(clients[1].end == (time > 50 ? .abandonedHandshake : resets ? .reset : .endOfStream))
  }

  @Test func aResetAfterHalfAMessageIsAReset() throws {
    let fixture = try fixture()
    let client = try Greeter(fixture)
    try client.send([22, 3, 1, 0, 100, 1])
    while !client.connection.transport.hasSession { try fixture.worker.turn(waiting: 60_000) }
    client.leave(withReset: true)
    while client.end == nil { try fixture.worker.turn(waiting: 60_000) }
    #expect(client.end == .reset)
  }

  /// As load balancers do, to see whether somebody listens.
  @Test func clientsThatSaidNothingHaveNotWaited() throws {
    let fixture = try fixture()
    let clients = try (0..<3).map { _ in try Greeter(fixture) }
    for client in clients { client.leave() }
    try waitForEvents(3, fixture.worker)
    while fixture.worker.connections.count > 0 { try fixture.worker.turn(waiting: 0) }
    #expect(clients.map(\.end) == [.noData, .noData, .noData])
  }

  @Test func onlyHandshakesHaveACost() throws {
    let ticking = HandClock(step: .milliseconds(8))
    let fixture = try WorkerFixture(time: ticking.source, security: Listener.Security.tls.get()) {
      MisbehavingResponder()
    }
    let clients = try (0..<2).map { _ in try Greeter(fixture) }
    try clients[0].greet()
    try fixture.worker.turn(waiting: 0)
    let cost = fixture.worker.handshakes.cost
    #expect(clients[0].isBegun && cost == Timeout(.milliseconds(8)))
    clients[1].leave()
    try fixture.worker.turn(waiting: 60_000)
    #expect(clients[1].end == .noData && fixture.worker.handshakes.cost == cost)
  }

  @Test func aMessageInPartsIsNoLoadForTheGate() throws {
    let fixture = try fixture()
    let client = try Greeter(fixture)
    try client.greet(inParts: 3) { try fixture.worker.turn(waiting: 0) }
    let lane = fixture.worker.handshakes.gate.low
    #expect(client.isBegun && lane.arrivals == lane.turns)
  }
}
