import Glibc
import Sys
import TestSupport
import Testing

@testable import Frontend
@testable import Serving

struct EvictionPolicyTests {
  @Test(arguments: [
    (nil, nil, EvictionPolicy.Decision.wait), (nil, 999, .wait), (9999, 999, .wait),
    (nil, 1000, .stalledConnection), (9999, 1000, .stalledConnection),
    (10_000, nil, .queuedHandshake), (10_000, 60_000, .queuedHandshake),
  ])
  func decides(congested: Int?, stalled: Int?, expected: EvictionPolicy.Decision) {
    let decision = EvictionPolicy(grace: .seconds(1)).decide(
      congestedFor: congested.map { .milliseconds($0) },
      stalledFor: stalled.map { .milliseconds($0) })
    #expect(decision == expected)
  }
}

/// A worker at its connection limit, and under other pressure.
struct EvictionTests {
  private let clock = ManualClock()

  private func fixture(isTLS: Bool = false) throws -> WorkerFixture {
    try WorkerFixture(
      time: clock.source, security: isTLS ? Listener.Security.tls.get() : .plain,
      change: {
        $0.capacity.connections = 3
        $0.budget.handshakeTime = .zero
      }
    ) { MisbehavingResponder() }
  }

  /// Three clients that have connected 100 ms after each other.
  private func fill(_ fixture: WorkerFixture) throws -> [RawClient] {
    try (0..<3).map { _ in
      clock.advance(by: .milliseconds(100))
      return try RawClient(fixture)
    }
  }

  @Test func aNewConnectionWaitsForTheGraceAndThenEvictsTheOldest() throws {
    let fixture = try fixture()
    let clients = try fill(fixture)
    let new = try fixture.connect()
    while !fixture.group.capacity.slots.isSaturated { try fixture.worker.iterate(waiting: 60_000) }
    #expect(clients.allSatisfy { $0.closeReason == nil })
    clock.advance(by: .seconds(1))
    #expect(try fixture.send(new, "/ok").hasPrefix("HTTP/1.1 200"))
    #expect(clients.map(\.closeReason) == [.evicted, nil, nil])
    #expect(!fixture.group.capacity.slots.isSaturated)
  }

  @Test func aConnectionWithUnreadInputIsNotStalled() throws {
    let fixture = try fixture()
    let clients = try fill(fixture)
    clock.advance(by: .seconds(2))
    try fixture.worker.iterate(waiting: 0)
    try clients[0].send(Array("G".utf8))
    #expect(fixture.worker.evict())
    #expect(clients.map(\.closeReason) == [nil, .evicted, nil])
  }

  @Test(arguments: [true, false]) func sendingByteByByteIsNoProgress(isTLS: Bool) throws {
    let fixture = try fixture(isTLS: isTLS)
    let clients = try fill(fixture)
    for byte in (isTLS ? RawClient.clientHello : Array("GET /".utf8)).prefix(4) {
      clock.advance(by: .milliseconds(500))
      try clients[0].send([byte])
      try fixture.worker.iterate(waiting: 60_000)
    }
    #expect(fixture.worker.evict())
    #expect(clients.map { $0.closeReason != nil } == [true, false, false])
  }

  @Test func queuedHandshakesAreShedOnlyAfterTenSecondsOfCongestion() throws {
    let fixture = try WorkerFixture(
      time: clock.source, security: Listener.Security.tls.get(),
      change: {
        $0.budget.handshakeTime = .zero
        $0.timeouts.evictionGrace = .seconds(60)
      }
    ) { MisbehavingResponder() }
    let clients = try (0..<6).map { _ in try RawClient(fixture) }
    for client in clients { try client.sendClientHello() }
    // One handshake runs in each iteration.
    for pause in [0, 51, 9999] {
      clock.advance(by: .milliseconds(pause))
      try fixture.worker.iterate(waiting: 0)
    }
    #expect(clients.map(\.hasServerHello) == [true, false, false, false, true, true])
    #expect(!fixture.worker.evict())
    clock.advance(by: .milliseconds(1))
    try fixture.worker.iterate(waiting: 0)
    #expect(fixture.worker.evict())
    #expect(clients[1].closeReason == .overload)
  }

  @Test func aDisconnectedClientCostsNoHandshake() throws {
    let fixture = try fixture(isTLS: true)
    let clients = try fill(fixture)
    for client in clients { try client.sendClientHello() }
    try fixture.worker.iterate(waiting: 60_000)
    clock.advance(by: .milliseconds(51))
    clients[2].disconnect()
    while !clients[2].connection.transport.hasPeerFinished { sched_yield() }
    try fixture.worker.iterate(waiting: 0)
    #expect(clients[2].closeReason == .abandonedHandshake)
    #expect(!clients[2].hasServerHello)
  }

  @Test func aListenerThatWasShutDownMakesNothingSpin() throws {
    let fixture = try fixture()
    let client = try RawClient(fixture)
    clock.advance(by: .seconds(2))
    try #require(shutdown(fixture.listener.fileDescriptor, Int32(SHUT_RDWR)) == 0)
    try fixture.worker.iterate(waiting: 60_000)
    // A pause wakes every worker once.
    try fixture.worker.iterate(waiting: 0)
    #expect(try fixture.worker.poller.wait(milliseconds: 0) == 0)
    #expect(client.closeReason == nil)
  }
}
