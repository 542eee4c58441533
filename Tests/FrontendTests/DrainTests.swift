import Glibc
import Sys
import Synchronization
import TestSupport
import Testing

@testable import Frontend
@testable import Serving

/// Tests when a drain closes idle connections.
struct DrainTests {
  private let clock = ManualClock()

  /// A worker with ten idle clients, which begins to drain.
  private func drain(
    handshakeCost: Duration, timeout: Duration = .seconds(20)
  ) throws -> (WorkerFixture, [Client]) {
    let fixture = try WorkerFixture(
      time: clock.source,
      change: {
        $0.budget.accepts = 1
        $0.timeouts.shutdown = Timeout(timeout)
      }
    ) { MisbehavingResponder() }
    let clients = try (0..<10).map { _ in try Client(fixture) }
    for client in clients { #expect(try client.send().hasPrefix("HTTP/1.1 200")) }
    #expect(fixture.worker.connections.count(.idle) == 10)
    for _ in 0..<200 { fixture.worker.context.drain.noteFullHandshake(cost: handshakeCost) }
    fixture.lifecycle.enter(fixture.stopping)
    fixture.control.wakeup.signal()
    try fixture.worker.iterate(waiting: 60_000)
    return (fixture, clients)
  }

  /// A stop is logged as soon as the state has changed, and the worker may wake up later.
  @Test func theNextResponseClosesEvenIfTheWorkerWasNotWoken() throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let client = try Client(fixture)
    for isDraining in [false, true] {
      fixture.lifecycle.setDraining(isDraining, now: .zero)
      #expect(try client.send().hasPrefix("HTTP/1.1 200"))
      #expect(fixture.worker.connections.count(.idle) == (isDraining ? 0 : 1))
    }
  }

  /// Until the load balancer notices the drain, each closed client reconnects with a handshake.
  @Test func aDrainPacesClosesByTheCostOfReconnects() throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let worker = fixture.worker
    let clients = try (0..<10).map { _ in try Client(fixture) }
    for client in clients { _ = try client.send() }
    worker.context.drain.noteFullHandshake(cost: .milliseconds(20))
    fixture.lifecycle.setDraining(true, now: .zero)
    for client in clients { _ = try client.send() }
    #expect(worker.connections.count(.idle) == 7)
    clock.advance(by: .milliseconds(81))
    for client in clients[3...] { _ = try client.send() }
    #expect(worker.connections.count(.idle) == 5)
  }

  /// Ten reconnects cost one second of handshakes, so the closes are spread over two seconds.
  @Test func aStopSpreadsClosesByTheCostOfReconnects() throws {
    let (fixture, clients) = try drain(handshakeCost: .milliseconds(100))
    let worker = fixture.worker
    #expect(worker.context.drain.isStopping)
    #expect(worker.connections.count(.idle) == 9)
    // A deadline may fire a little late.
    clock.advance(by: .milliseconds(500))
    try worker.iterate(waiting: 0)
    #expect(worker.connections.count(.idle) == 7)
    // A reconnected client stays until the end, and a request does not change the schedule.
    let new = try Client(fixture)
    #expect(try new.send().hasPrefix("HTTP/1.1 200"))
    #expect(try clients[9].send().hasPrefix("HTTP/1.1 200"))
    #expect(worker.connections.count(.idle) == 8)
    #expect(!worker.acceptor.isStopped)
    // In the last second before a connection's scheduled close, its response closes it.
    #expect(try clients[7].send().hasPrefix("HTTP/1.1 200"))
    #expect(worker.connections.count(.idle) == 7)
    for left in [5, 3] {
      clock.advance(by: .milliseconds(400))
      try worker.iterate(waiting: 0)
      #expect(worker.connections.count(.idle) == left)
    }

    // At the end, no connection in the backlog is reset.
    clock.advance(by: .milliseconds(900))
    let late = try (0..<3).map { _ in try Client(fixture) }
    try worker.iterate(waiting: 60_000)
    #expect(worker.connections.count(.idle) == 1)
    #expect(worker.acceptor.isStopped)
    for client in late + [new] { #expect(try client.send().hasPrefix("HTTP/1.1 200")) }
    #expect(worker.connections.count(.idle) == 0)
  }

  /// - Parameter extraMilliseconds: how much longer another worker accepts connections.
  @Test(arguments: [0, 3000], [true, false])
  func aReconnectedClientStaysUntilAcceptingEnds(extraMilliseconds: Int, requestsAgain: Bool) throws
  {
    let (fixture, _) = try drain(handshakeCost: .milliseconds(100))
    let worker = fixture.worker
    let end = worker.context.drain.scheduleEnd + .milliseconds(extraMilliseconds)
    if extraMilliseconds > 0 { fixture.state.extendSchedules(to: end) }
    let new = try Client(fixture)
    #expect(try new.send().hasPrefix("HTTP/1.1 200"))
    clock.advance(by: end - worker.context.now - .milliseconds(1))
    #expect(try new.send().hasPrefix("HTTP/1.1 200"))
    #expect(worker.connections.count(.idle) == 1)
    if requestsAgain {
      clock.advance(by: .milliseconds(1))
      _ = try new.send()
    } else {
      // New clients wait for the next process meanwhile.
      clock.advance(by: .milliseconds(400))
      try worker.iterate(waiting: 0)
    }
    #expect(worker.connections.count(.idle) == 0)
  }

  @Test func aReconnectedClientIsClosedBeforeAShortTimeout() throws {
    let (fixture, _) = try drain(handshakeCost: .milliseconds(50), timeout: .seconds(2))
    let new = try Client(fixture)
    #expect(try new.send().hasPrefix("HTTP/1.1 200"))
    clock.advance(by: .milliseconds(1700))
    try fixture.worker.iterate(waiting: 0)
    #expect(fixture.worker.connections.count(.idle) == 0)
    withExtendedLifetime(new) {}
  }

  @Test func aRestartClosesConnectionsWhileHealthPasses() throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let client = try RawClient(fixture)
    try client.send(Array("GET /ok HTTP/1.1\r\n".utf8))
    try restart(fixture, keepsHolds: true)
    #expect(!fixture.worker.context.drain.isDraining)
    try client.send(Array("Host: a\r\n\r\n".utf8))
    while client.connection.exchange.requests == 0 { try fixture.worker.iterate(waiting: 60_000) }
    #expect(client.connection.phase.isLingering)
  }

  private func prepareRestart(_ fixture: WorkerFixture) throws {
    let end = fixture.worker.now + .seconds(3)
    fixture.lifecycle.enter(.preparingRestart(until: end, drainStart: nil))
    fixture.control.wakeup.signal()
    try fixture.worker.iterate(waiting: 60_000)
  }

  @Test func beforeARestartOnlyAResponseClosesAConnection() throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let worker = fixture.worker
    let clients = try (0..<2).map { _ in try Client(fixture) }
    for client in clients { _ = try client.send() }
    try prepareRestart(fixture)
    #expect(try clients[0].send().hasPrefix("HTTP/1.1 200"))
    clock.advance(by: .milliseconds(2900))
    #expect(try Client(fixture).send().hasPrefix("HTTP/1.1 200"))
    #expect(worker.connections.count(.idle) == 1)
    #expect(!worker.context.drain.isDraining)
    #expect(!worker.context.drain.isStopping)
    withExtendedLifetime(clients) {}
  }

  /// A reconnect costs 100 ms, so a close is due every 200 ms. A drain's burst would be one close.
  @Test func beforeARestartClosesRunASecondAheadOfTheirPace() throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let worker = fixture.worker
    let clients = try (0..<10).map { _ in try Client(fixture) }
    worker.context.drain.noteFullHandshake(cost: .microseconds(99_750))
    try prepareRestart(fixture)
    for client in clients { _ = try client.send() }
    #expect(worker.connections.count(.idle) == 4)
    clock.advance(by: .milliseconds(400))
    for client in clients[6...] { _ = try client.send() }
    #expect(worker.connections.count(.idle) == 2)
  }

  /// A stop after a drain keeps both connections until later in its schedule.
  @Test func inARestartsStopResponsesGoOnClosing() throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let worker = fixture.worker
    let clients = try (0..<10).map { _ in try Client(fixture) }
    for client in clients { _ = try client.send() }
    worker.context.drain.noteFullHandshake(cost: .milliseconds(100))
    try restart(fixture, keepsHolds: true)
    #expect(worker.connections.count(.idle) == 9)
    let new = try Client(fixture)
    for client in [new, clients[9]] { #expect(try client.send().hasPrefix("HTTP/1.1 200")) }
    #expect(worker.connections.count(.idle) == 8)
  }

  @Test(arguments: [true, false]) func aRestartMayEndTheHolds(keepsHolds: Bool) throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    try restart(fixture, keepsHolds: keepsHolds)
    let worker = fixture.worker
    #expect(worker.context.drain.holdsEnd - worker.now == .seconds(keepsHolds ? 15 : 0))
  }

  private func tlsFixture() throws -> WorkerFixture {
    try WorkerFixture(time: clock.source, security: Listener.Security.tls.get()) {
      MisbehavingResponder()
    }
  }

  @Test(arguments: [true, false]) func onlyARestartClosesAStalledHandshakeEarly(isRestart: Bool)
    throws
  {
    let fixture = try tlsFixture()
    let client = try RawClient(fixture)
    try client.send(Array(RawClient.clientHello.prefix(6)))
    repeat { try fixture.worker.iterate(waiting: 0) } while fixture.worker.hasWork
    if isRestart {
      try restart(fixture, keepsHolds: true)
    } else {
      fixture.lifecycle.enter(fixture.stopping)
      fixture.control.wakeup.signal()
      try fixture.worker.iterate(waiting: 60_000)
    }
    clock.advance(by: .milliseconds(1800))
    try fixture.worker.iterate(waiting: 0)
    #expect(client.closeReason == nil)
    clock.advance(by: .milliseconds(400))
    try fixture.worker.iterate(waiting: 0)
    #expect(client.closeReason == (isRestart ? .handshakeTimeout : nil))
  }

  @Test func aRestartDoesNotCountAHandshakesTimeInOurQueue() throws {
    let fixture = try tlsFixture()
    let client = try RawClient(fixture)
    try restart(fixture, keepsHolds: true)
    try client.sendClientHello()
    fixture.worker.with(client.connection) {
      _ = $0.transport.checkReadable()
      $0.advance()
    }
    try #require(client.connection.phase == .handshakeQueued)
    for _ in 0..<2 {
      clock.advance(by: client.hasServerHello ? .seconds(1) : .seconds(5))
      try fixture.worker.iterate(waiting: 0)
      #expect(client.hasServerHello && client.closeReason == nil)
    }
  }

  private func restart(_ fixture: WorkerFixture, keepsHolds: Bool) throws {
    let schedule = StopSchedule(start: fixture.worker.now, timeout: .seconds(20))
    fixture.lifecycle.enter(.restarting(schedule, keepsHolds: keepsHolds))
    fixture.control.wakeup.signal()
    try fixture.worker.iterate(waiting: 60_000)
  }

  @Test func aTCPHealthCheckIsNotForceClosed() throws {
    let fixture = try WorkerFixture(time: clock.source, security: Listener.Security.tls.get()) {
      MisbehavingResponder()
    }
    let client = try RawClient(fixture)
    client.disconnect()
    while !client.connection.transport.hasPeerFinished { sched_yield() }
    fixture.worker.with(client.connection) { $0.forceClose() }
    #expect(client.closeReason == .drained)
  }

  /// The worker handles the shutdown timeout before the request's read event.
  @Test func aRequestThatALateWorkerHasNotSeenIsServed() throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let worker = fixture.worker
    let client = try RawClient(fixture)
    fixture.lifecycle.enter(.forceClosing)
    fixture.control.wakeup.signal()
    try client.send(Array("GET /ok HTTP/1.1\r\nHost: a\r\n\r\n".utf8))
    while !client.connection.transport.hasUnreadBytes { sched_yield() }
    try worker.iterate(waiting: 60_000)
    #expect(client.connection.exchange.requests == 1)
    #expect(worker.isFinished)
  }

  @Test func atTheShutdownTimeoutThePortClosesThoughAnotherWorkerHangs() throws {
    let fixture = try WorkerFixture(time: clock.source, workers: 2) { MisbehavingResponder() }
    let worker = fixture.worker
    fixture.lifecycle.enter(.forceClosing)
    fixture.control.wakeup.signal()
    try worker.iterate(waiting: 60_000)
    // A socket that no longer listens is readable.
    #expect(fixture.listener.isReadable)
    #expect(fixture.group.loops.shutdown.unaccepted == 0)
  }

  /// - Parameter isInTime: a slot becomes free before the drain is over.
  @Test(arguments: [true, false]) func theBacklogIsServedOrCounted(isInTime: Bool) throws {
    let fixture = try WorkerFixture(time: clock.source, change: { $0.capacity.connections = 1 }) {
      MisbehavingResponder()
    }
    let worker = fixture.worker
    let slow = try RawClient(fixture)
    try slow.send(Array("G".utf8))
    let waiting = try Client(fixture)
    while !worker.context.capacity.slots.isSaturated { try worker.iterate(waiting: 60_000) }
    var stages = [fixture.stopping]
    if !isInTime { stages.append(.forceClosing) }
    for stage in stages {
      #expect(!worker.acceptor.isStopped)
      fixture.lifecycle.enter(stage)
      fixture.control.wakeup.signal()
      try worker.iterate(waiting: 60_000)
    }
    if isInTime {
      slow.disconnect(withReset: true)
      #expect(try waiting.send().hasPrefix("HTTP/1.1 200"))
      clock.advance(by: .milliseconds(100))
      try worker.iterate(waiting: 0)
    }
    #expect(worker.acceptor.isStopped)
    #expect(fixture.group.loops.shutdown.unaccepted == (isInTime ? 0 : 1))
  }

  @Test func noRequestIsEvictedAfterAcceptingEnds() throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let worker = fixture.worker
    let slow = try RawClient(fixture)
    try slow.send(Array("G".utf8))
    fixture.lifecycle.enter(fixture.stopping)
    fixture.control.wakeup.signal()
    try worker.iterate(waiting: 60_000)
    clock.advance(by: .seconds(2))
    worker.context.capacity.slots.beginSaturation()
    try worker.iterate(waiting: 60_000)
    #expect(worker.acceptor.isStopped)
    #expect(slow.closeReason == nil)
  }

  @Test(arguments: [true, false]) func onlyTheLastWorkerClosesThePort(isLast: Bool) throws {
    let fixture = try WorkerFixture(time: clock.source, workers: 2) { MisbehavingResponder() }
    let worker = fixture.worker
    if isLast { fixture.group.loops.shutdown.loopIsReady(backlog: 0) }
    worker.acceptor.stop(into: worker)
    // A socket that no longer listens is readable.
    #expect(worker.acceptor.isStopped == isLast)
    #expect(fixture.listener.isReadable == isLast)
    if isLast { return }
    // The other worker has closed the port, and this one notices without waiting for a timer.
    #expect(fixture.group.loops.shutdown.close(backlog: 0))
    try worker.iterate(waiting: 0)
    #expect(worker.acceptor.isStopped)
  }

  @Test func connectionsCloseAtOnceIfReconnectsAreCheap() throws {
    let (fixture, _) = try drain(handshakeCost: .microseconds(100))
    #expect(fixture.worker.connections.count == 0)
    #expect(!fixture.worker.isFinished)
    clock.advance(by: .milliseconds(7))
    try fixture.worker.iterate(waiting: 0)
    #expect(fixture.worker.isFinished)
  }
}

private final class Client {
  private let fixture: WorkerFixture
  private let socket: FileDescriptor

  init(_ fixture: WorkerFixture) throws {
    self.fixture = fixture
    socket = try fixture.connect()
  }

  func send() throws -> String { try fixture.send(socket, "/ok") }
}
