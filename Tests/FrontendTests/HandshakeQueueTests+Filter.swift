import Sys
import Synchronization
import Testing

@testable import Frontend

// When a worker gives its listener a filter.

extension HandshakeQueueTests {
  /// Lets handshakes of this demand wait for a second. Ten times as many connections as can be
  /// served are counted in both lanes.
  ///
  /// - Parameter busy: how many addresses are busy.
  private func storm(
    _ fixture: WorkerFixture, of demand: Demand = .extreme, busy: UInt32 = 17,
    arrivals: Double = 100, isOverload: Bool = true,
    _ greet: (Greeter) throws -> Void
  ) throws -> Worker {
    let worker = fixture.worker
    let clients = try (0..<8).map { _ in try Greeter(fixture) }
    for client in clients {
      client.connection.demand = demand
      try greet(client)
    }
    try worker.turn(waiting: 0)
    clock.advance(.milliseconds(51))
    try worker.turn(waiting: 0)
    #expect(worker.handshakes.isCrowded && worker.handshakes.gate.isOpen)
    for client in 0..<busy {
      for _ in 0..<20 {
        worker.countConnection(of: SocketAddress(ipv4: 0x0A00_0000 + client, port: 1))
      }
    }
    if isOverload { worker.loseClients(16) }
    for demand in [Demand.low, .extreme] {
      worker.handshakes.gate.count(demand) { ($0.arrivals, $0.turns) = (arrivals, 10) }
    }
    clock.advance(.seconds(1))
    try worker.turn(waiting: 0)
    return worker
  }

  /// Connections that cost nothing, or a flood of others, must not keep them out.
  @Test(arguments: Demand.allCases) func onlyThoseAreDroppedWhoWait(demand: Demand) throws {
    let fixture = try fixture { $0.hasHealthListener = true }
    let gate = try storm(fixture, of: demand) { try $0.greet() }.handshakes.gate
    #expect((gate.busy.passing < 1) == demand.isBusy)
    #expect((gate.low.passing < 1) == (demand == .low))
  }

  @Test(arguments: [Demand.low, .extreme]) func inABurstOnlyTheBusyAre(demand: Demand) throws {
    let fixture = try fixture { $0.hasHealthListener = true }
    let worker = try storm(fixture, of: demand, isOverload: false) { try $0.greet() }
    #expect(worker.handshakes.gate.isOpen == (demand == .low))
  }

  @Test func theFilterStaysForAsLongAsTheStorm() throws {
    let worker = try storm(try fixture()) { try $0.greet() }
    #expect(worker.handshakes.gate.busy.passing < 0.3 && !worker.state.takeFilter())
    while worker.hasWork { try worker.turn(waiting: 0) }
    for _ in 0..<4 {
      clock.advance(.milliseconds(100))
      try worker.turn(waiting: 0)
    }
    #expect(worker.handshakes.gate.isOpen && worker.state.takeFilter())
  }

  @Test func allWorkersLearnWhichLotsARiseLetsIn() throws {
    var clients: [Greeter] = []
    defer { withExtendedLifetime(clients) {} }
    let worker = try storm(try fixture()) { client in
      clients.append(client)
      try client.greet()
    }
    let before = worker.handshakes.gate.busy.passing
    (worker.handshakes.gate.busy.arrivals, worker.handshakes.gate.busy.turns) = (10, 100)
    clock.advance(.milliseconds(100))
    try worker.turn(waiting: 0)
    #expect(worker.handshakes.gate.busy.passing == 1 && !worker.handshakes.gate.isOpen)
    #expect(worker.state.retriedLots.withLock { $0.busy == before..<1 && $0.low == nil })
    worker.openGate()
    #expect(worker.state.retriedLots.withLock { $0.busy == nil } && worker.state.takeFilter())
  }

  @Test(arguments: [(false, false), (true, false), (false, true)])
  func modestClientsAreDroppedOnlyIfChecksAreSafe(isKnown: Bool, hasListener: Bool) throws {
    let fixture = try fixture { $0.hasHealthListener = hasListener }
    for _ in 0..<(isKnown ? 2 : 0) {
      let check = try Greeter(fixture, from: 0x7F00_0005)
      check.leave()
      while check.end == nil { try fixture.worker.turn(waiting: 60_000) }
    }
    let worker = try storm(fixture, of: .low) { try $0.greet() }
    #expect(worker.handshakes.gate.isOpen == !(isKnown || hasListener))
    #expect(worker.state.takeFilter() == worker.handshakes.gate.isOpen)
    // Each of them would be dropped with a probability of about 70 %.
    if isKnown { for _ in 0..<3 { _ = try fixture.connect(from: 0x7F00_0005) } }
  }

  @Test(arguments: [150.0, 200])
  func modestClientsAllPassIfHandshakesAreCostlyButForAFlood(arrivals: Double) throws {
    let fixture = try fixture { $0.hasHealthListener = true }
    fixture.worker.handshakes.note(cost: .milliseconds(50))
    let worker = try storm(fixture, of: .low, arrivals: arrivals) { try $0.greet() }
    #expect(worker.handshakes.gate.isOpen == (arrivals < 200))
  }

  @Test(arguments: [false, true])
  func modestClientsAllPassWhileACheckerCouldNotBeRemembered(hasListener: Bool) throws {
    let fixture = try fixture { $0.hasHealthListener = hasListener }
    for number in 0..<UInt32(HealthCheckers.countMax) {
      let client = SocketAddress(ipv4: 0x0B00_0000 + number, port: 1)
      fixture.worker.addChecker(client)
    }
    #expect(try storm(fixture, of: .low) { try $0.greet() }.handshakes.gate.isOpen != hasListener)
  }

  /// HAProxy's plain check resets its connection before the kernel has completed it.
  @Test(arguments: [1, 2]) func norWhileOnlyAStrayCheckIsKnown(checks: Int) throws {
    let fixture = try fixture()
    let (worker, stray) = (fixture.worker, SocketAddress(ipv4: 0x0B00_0000, port: 1))
    for _ in 0..<checks { worker.admission.healthCheckers.add(stray, now: worker.now) }
    #expect(try storm(fixture, of: .low) { try $0.greet() }.handshakes.gate.isOpen == (checks == 1))
  }

  @Test func aCheckThatOnlyConnectsIsNoticedInACrowdToo() throws {
    let fixture = try fixture()
    let silent = try Greeter(fixture, from: 0x7F00_0005)
    let worker = try storm(fixture) { try $0.greet() }
    silent.leave()
    try waitForEvents(1, worker)
    while silent.end == nil { try worker.turn(waiting: 0) }
    let known = worker.admission.healthCheckers.all(now: worker.now)
    #expect(known == [SocketAddress(ipv4: 0x7F00_0005, port: 0)])
  }

  /// A few addresses may be load balancers, whose health checks must not be dropped.
  @Test func aStormFromAFewAddressesGetsNoFilter() throws {
    let worker = try storm(try fixture(), busy: 15) { try $0.greet() }
    #expect(worker.handshakes.gate.isOpen && worker.state.takeFilter())
  }

  /// With so many, the kernel would take others for busy by mistake, and health checks among them.
  @Test(arguments: [700, 1100]) func aFullTableOfBusyAddressesGivesNoFilter(busy: UInt32) throws {
    let worker = try storm(try fixture(), busy: busy) { try $0.greet() }
    #expect(worker.handshakes.gate.isOpen == (busy > 1000))
  }

  /// Their addresses are the load balancer's, so that nothing is dropped, and one connection stands
  /// for no other.
  @Test func behindALoadBalancerThereIsNoFilter() throws {
    let sources = [try #require(AddressBlock("127.0.0.0/8"))]
    let fixture = try WorkerFixture(
      time: clock.source, security: Listener.Security.tls.get(),
      proxyProtocol: ProxyPolicy(mode: .any, sources: sources),
      change: { $0.turnHandshakesMax = 1 }
    ) { MisbehavingResponder() }
    fixture.worker.addChecker(.unix)
    let worker = try storm(fixture) { client in
      try client.send(Array("PROXY UNKNOWN\r\n".utf8))
      try client.greet()
    }
    #expect(worker.handshakes.gate.isOpen && worker.state.takeFilter())
  }
}
