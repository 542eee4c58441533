import Glibc
import Sys
import Testing

@testable import Frontend

/// Tests when a storm counts as an overload, and whose waiting handshakes are closed for room.
final class OverloadTests {
  private let clock = HandClock()
  /// They would leave with their last reference.
  private var clients: [Greeter] = []

  /// A worker that begins one handshake in a turn, and has had a crowd for a second. The first
  /// two clients and the last one have had their turn, and are closed.
  private func storm(
    of count: Int = 12, places: Int = 1024, hasListener: Bool = false,
    prepare: ([Greeter]) -> Void = { _ in }
  ) throws -> WorkerFixture {
    let fixture = try WorkerFixture(
      time: clock.source, security: Listener.Security.tls.get(),
      change: {
        ($0.turnHandshakesMax, $0.connectionsMax) = (1, places)
        $0.hasHealthListener = hasListener
        $0.handshakeTimeout = Timeout(seconds: 600)
      }
    ) { MisbehavingResponder() }
    clients = try (0..<count).map { _ in try Greeter(fixture) }
    prepare(clients)
    for client in clients { try client.greet() }
    for time in [0, 51, 1000] { try turn(fixture, after: .milliseconds(time)) }
    try #require(fixture.worker.isInStorm)
    return fixture
  }

  /// Runs a turn, and closes the connection whose handshake it has begun.
  private func turn(_ fixture: WorkerFixture, after time: Duration = .zero) throws {
    let worker = fixture.worker
    clock.advance(time)
    try worker.turn(waiting: 0)
    for demand in Demand.allCases {
      for begun in worker.connections.all(.begun(demand)) { begun.close(worker, .answered) }
    }
  }

  @Test func inABurstNobodyIsClosedForRoom() throws {
    let fixture = try storm()
    #expect(!fixture.worker.isOverloaded && !fixture.worker.makeRoom())
  }

  /// Seven handshakes wait.
  @Test(arguments: [(9, 28, false), (10, 28, true), (9, 29, true)])
  func norIsAClientThatHasLatelyAsked(seconds: Int, places: Int, isClosed: Bool) throws {
    let fixture = try storm(places: places)
    let (worker, client) = (fixture.worker, try Greeter(fixture))
    client.connection.enter(.readingHead(.idle), since: worker.now, worker)
    try turn(fixture, after: .seconds(seconds))
    #expect(worker.isInBurst && worker.makeRoom() == isClosed)
  }

  @Test func norDoesOneEndWithItsAnswer() throws {
    let fixture = try storm(places: 28)
    let worker = fixture.worker
    _ = try fixture.connect()
    while worker.countWaiting() == 0 { sched_yield() }
    worker.admission.askForRoom(now: worker.now + .seconds(-2))
    #expect(!worker.needsPlaceOfActive())
    while worker.hasWork { worker.beginHandshakes() }
    #expect(worker.needsPlaceOfActive())
  }

  /// The backlog is 64. Clients of a burst that the kernel drops try again.
  @Test(arguments: [true, false]) func norForABacklogThatIsNearlyFull(isBurst: Bool) throws {
    let fixture = try storm()
    let worker = fixture.worker
    let newest = try Greeter(fixture)
    while !isBurst, worker.hasWork { try turn(fixture) }
    newest.connection.demand = .raised
    newest.connection.enter(newest.connection.phase, since: worker.now, worker)
    for _ in 0..<49 { _ = try fixture.connect() }
    while worker.countWaiting() < 49 { sched_yield() }
    worker.admission.askForRoom(now: worker.now + .seconds(-5))
    #expect(worker.isInBurst == isBurst && worker.makeRoom() != isBurst)
    #expect((newest.end == nil) == isBurst)
  }

  @Test func aWorkerThatLeavesClosesNobodyWhoWouldJoinTheCrowd() throws {
    let worker = try storm().worker
    #expect(!worker.isTimeToClose(clients[2].connection))
    while worker.hasWork { try worker.turn(waiting: 0) }
    #expect(worker.isTimeToClose(clients[2].connection))
  }

  @Test(arguments: [15, 16]) func itIsAnOverloadIfClientsLeave(lost: Int) throws {
    let fixture = try storm()
    fixture.worker.loseClients(lost)
    try turn(fixture)
    #expect(fixture.worker.isOverloaded == (lost == 16))
    #expect(fixture.worker.makeRoom() == (lost == 16) && (clients[2].end == nil) == (lost < 16))
  }

  @Test func notIfFewerLeaveThanOneForEightThatAreServed() throws {
    let fixture = try storm(of: 150)
    for _ in 0..<140 { try turn(fixture) }
    fixture.worker.loseClients(16)
    try turn(fixture)
    #expect(!fixture.worker.isOverloaded)
    fixture.worker.loseClients(1)
    try turn(fixture)
    #expect(fixture.worker.isOverloaded)
  }

  @Test func clientsThatTheWorkerHasClosedDoNotCount() throws {
    let fixture = try storm()
    for _ in 0..<100 { fixture.worker.control.counts.closed.add(.overload) }
    try turn(fixture)
    #expect(!fixture.worker.isOverloaded)
  }

  /// - Parameter seconds: in turns without room, and with it.
  @Test(arguments: [([9], false), ([10], true), ([6, 6, 4], false), ([6, 6, 6], true)])
  func itIsOneIfPlacesHaveBeenShortForTenSeconds(seconds: [Int], isOverload: Bool) throws {
    let fixture = try storm(of: 20)
    let worker = fixture.worker
    for (index, time) in seconds.enumerated() {
      if index.isMultiple(of: 2) {
        while worker.admission.takePlace() {}
        for _ in 0..<20 { _ = try fixture.connect() }
        while worker.countWaiting() < 20 { sched_yield() }
      } else {
        while worker.countWaiting() > 0 { _ = worker.listeners[0].socket.accept() }
      }
      try turn(fixture)
      try turn(fixture, after: .seconds(time))
    }
    #expect(worker.isOverloaded == isOverload)
  }

  // MARK: With health checks on the same port

  private static let checker = SocketAddress(ipv4: 0x7F00_0005, port: 0)

  /// - Parameter isBusy: a load balancer that hides its clients.
  @Test(arguments: [(false, false), (true, false), (false, true)])
  func theKernelsQueueMovesForThem(isBusy: Bool, hasListener: Bool) throws {
    let fixture = try storm(hasListener: hasListener)
    let worker = fixture.worker
    worker.addChecker(Self.checker)
    for _ in 0..<(isBusy ? 20 : 1) {
      worker.countConnection(of: Self.checker)
    }
    try turn(fixture, after: .milliseconds(100))
    let stays = isBusy || hasListener
    #expect(worker.makeRoom() != stays && (clients[2].end == nil) == stays)
  }

  /// Returns how many handshakes wait in each turn in which the gate is shut.
  private func shut(cost: Duration, checkers: Int) throws -> [Int] {
    let fixture = try storm(of: 32, places: 32)
    let worker = fixture.worker
    for number in 0..<UInt32(checkers) {
      let checker = SocketAddress(ipv4: 0x7F00_0005 + number, port: 0)
      worker.addChecker(checker)
    }
    clock.advance(.milliseconds(100))
    var counts: [Int] = []
    while worker.hasWork {
      for _ in 0..<50 { worker.handshakes.note(cost: cost) }
      try turn(fixture)
      #expect(worker.handshakes.gate.isShut == (worker.state.busyConnectionWeight > 0))
      if !counts.isEmpty { #expect(!worker.mustCloseForChecks) }
      if worker.handshakes.gate.isShut { counts.append(worker.connections.count(.waiting)) }
    }
    return counts
  }

  @Test func theGateIsShutWhilePlacesAreNearlyFull() throws {
    #expect(try shut(cost: .zero, checkers: 1) == Array((20...28).reversed()))
  }

  @Test(arguments: [(0, 0), (0, HealthCheckers.countMax), (5, 1)])
  func butNotIfThatIsNeedlessOrMayHarm(cost: Int, checkers: Int) throws {
    #expect(try shut(cost: .milliseconds(cost), checkers: checkers).isEmpty)
  }

  @Test(arguments: [99, 100]) func aFilterThatWasTakenIsAskedForAgainLater(time: Int) throws {
    let fixture = try storm(of: 64, places: 64)
    let worker = fixture.worker
    worker.addChecker(Self.checker)
    for _ in 0..<50 { worker.handshakes.note(cost: .zero) }
    try #require(worker.state.takeFilter())
    try turn(fixture, after: .milliseconds(100))
    worker.state.busyConnectionWeight = 0
    try turn(fixture, after: .milliseconds(time))
    #expect(worker.handshakes.gate.isShut == (time == 100))
  }

  // MARK: An overload

  @Test func itIsRememberedForAMinuteAfterTheStorm() throws {
    let fixture = try storm()
    fixture.worker.loseClients(16)
    try turn(fixture)
    try turn(fixture, after: .seconds(30))
    while fixture.worker.hasWork { try turn(fixture) }
    try turn(fixture, after: .seconds(59))
    #expect(fixture.worker.isOverloaded)
    try turn(fixture, after: .seconds(1))
    #expect(!fixture.worker.isOverloaded)
  }

  @Test func thenTheBusyGoFirstAndThoseThatTheKernelHadDropped() throws {
    let fixture = try storm { clients in
      clients[7].connection.demand = .high
      clients[5].connection.standing = .retried
    }
    fixture.worker.loseClients(16)
    try turn(fixture)
    for index in [7, 5, 2, 3] {
      #expect(fixture.worker.makeRoom() && clients[index].end == .overload)
    }
  }

  /// A modest client that is silent may only be far away.
  @Test(arguments: [Demand.high, .raised]) func soDoBusyOnesThatSendNothing(demand: Demand) throws {
    let fixture = try storm()
    let worker = fixture.worker
    let silent = try Greeter(fixture)
    let connection = silent.connection
    connection.demand = demand
    connection.enter(connection.phase, since: connection.since, worker)
    worker.loseClients(16)
    try turn(fixture)
    #expect(worker.makeRoom() && (silent.end == .overload) == demand.isBusy)
  }

  /// A few busy addresses may be a load balancer that hides the clients of a burst.
  @Test(arguments: [(1, true), (2, false), (15, false), (16, true)])
  func inABurstBusyClientsAreClosedUnlessTheyMayBeABalancer(busy: UInt32, closes: Bool) throws {
    let fixture = try storm { clients in
      clients[7].connection.demand = .high
    }
    let worker = fixture.worker
    // Addresses that share a counter by chance would count as one.
    for client in UInt32(0)..<100 where worker.admission.busyCount < busy {
      let address = SocketAddress(ipv4: 0x0A00_0000 + client, port: 1)
      for _ in 0..<20 { worker.countConnection(of: address) }
    }
    #expect(worker.makeRoom() == closes && (clients[7].end == .overload) == closes)
    #expect(!worker.makeRoom())
  }
}

extension Worker {
  /// Adds to the demand of a client.
  func countConnection(of client: SocketAddress) {
    _ = admission.demands.withLock { $0.add(client, weight: 1, now: now) }
  }

  /// Lets a client ask for health as a load balancer does: more than once.
  func addChecker(_ client: SocketAddress) {
    for _ in 0..<2 { admission.healthCheckers.add(client, now: now) }
  }

  /// Counts clients as having left while they waited.
  func loseClients(_ count: Int) {
    for _ in 0..<count { control.counts.closed.add(.abandonedHandshake) }
  }
}
