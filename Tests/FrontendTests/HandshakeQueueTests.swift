import Glibc
import HTTP1
import Sys
import Synchronization
import Testing

@testable import Frontend

/// Tests which handshakes a worker begins first, if it begins one in each turn.
struct HandshakeQueueTests {
  let clock = HandClock()

  func fixture(
    _ change: (inout FrontendLimits) -> Void = { _ in }
  ) throws -> WorkerFixture {
    try WorkerFixture(
      time: clock.source, security: Listener.Security.tls.get(),
      change: {
        $0.turnHandshakesMax = 1
        change(&$0)
      }
    ) { MisbehavingResponder() }
  }

  /// Runs turns, and returns which client's handshake was begun in each.
  func begin(
    _ count: Int, of clients: [Greeter], _ worker: Worker
  ) throws -> [Int] {
    try (0..<count).map { _ in
      let before = clients.map(\.isBegun)
      try worker.turn(waiting: 0)
      let new = clients.indices.filter { clients[$0].isBegun && !before[$0] }
      return try #require(new.count == 1 ? new[0] : nil)
    }
  }

  /// Waits until the poller has this many events, which the next turn handles.
  func waitForEvents(_ count: Int, _ worker: Worker) throws {
    while try worker.poller.wait(milliseconds: 60_000) < count { sched_yield() }
  }

  // MARK: The order

  @Test func firstComeFirstServed() throws {
    let fixture = try fixture()
    let clients = try (0..<4).map { _ in try Greeter(fixture) }
    for index in [2, 0, 3, 1] { try clients[index].greet() }
    #expect(try begin(2, of: clients, fixture.worker) == [2, 0])
    clock.advance(.milliseconds(50))
    #expect(try begin(2, of: clients, fixture.worker) == [3, 1])
    #expect(!fixture.worker.handshakes.isCrowded && !fixture.worker.hasWork)
  }

  @Test func theNewestFirstOnceOneHasWaitedForTooLong() throws {
    let fixture = try fixture()
    let clients = try (0..<6).map { _ in try Greeter(fixture) }
    for client in clients[..<5] { try client.greet() }
    #expect(try begin(1, of: clients, fixture.worker) == [0])
    clock.advance(.milliseconds(51))
    #expect(try begin(2, of: clients, fixture.worker) == [1, 4])
    try clients[5].greet()
    #expect(fixture.worker.handshakes.isCrowded)
    #expect(try begin(3, of: clients, fixture.worker) == [5, 3, 2])
    #expect(!fixture.worker.handshakes.isCrowded)
  }

  /// - Parameter resets: what a client has sent before its reset is read as well.
  @Test(arguments: [false, true]) func secondMessagesThatWereSavedUpTakeTurns(resets: Bool) throws {
    let fixture = try fixture { $0.turnContinuationTime = .zero }
    let worker = fixture.worker
    let clients = try (0..<5).map { _ in try Greeter(fixture) }
    for client in clients[1...] { client.connection.demand = .extreme }
    for client in clients[..<4] { try client.greet() }
    _ = try begin(4, of: clients, worker)
    try clients[4].greet()
    for client in clients[..<4].reversed() {
      // An empty ClientKeyExchange.
      try client.send([22, 3, 3, 0, 4, 16, 0, 0, 0])
      if resets { client.leave(withReset: true) }
    }
    // The one with little demand, and one of the others in each turn.
    for count in resets ? [2] : [2, 3] {
      try worker.turn(waiting: 0)
      #expect(worker.control.counts.handshakeFailures.total == count)
      #expect(!clients[0].isBegun && !clients[4].isBegun)
      clock.advance(.seconds(1))
    }
    // The last one was put off for too long.
    #expect(clients[1].end == (resets ? .reset : .overload))
    #expect(try begin(1, of: clients, worker) == [4])
  }

  /// One address may stand for a whole office.
  @Test func everySeventhTurnIsForTheBusiest() throws {
    let fixture = try fixture()
    let clients =
      try (0..<4).map { _ in try Greeter(fixture, from: 0x7F00_0005) }
      + (0..<8).map { _ in try Greeter(fixture) }
    for client in clients[3...] { try client.greet() }
    #expect(try begin(9, of: clients, fixture.worker) == [4, 5, 6, 7, 8, 9, 3, 10, 11])
  }

  @Test func noDemandStarvesBetweenTwoOthers() throws {
    let fixture = try fixture()
    let clients = try (0..<24).map { _ in try Greeter(fixture) }
    for (client, demand) in zip(clients, [Demand.raised, .high, .extreme, .extreme, .extreme]) {
      client.connection.demand = demand
    }
    for client in clients { try client.greet() }
    #expect(try begin(21, of: clients, fixture.worker).filter { $0 < 5 } == [2, 1, 0])
  }

  /// Neither class can keep the other from its turns.
  @Test func healthCheckersTakeTurnsWithOthers() throws {
    let fixture = try fixture()
    let checkers: [UInt32] = (0..<4).map { 0x7F00_0101 + $0 }
    for address in checkers {
      let client = SocketAddress(ipv4: address, port: 1)
      fixture.worker.addChecker(client)
    }
    let clients =
      try (0..<4).map { _ in try Greeter(fixture) }
      + checkers.map { try Greeter(fixture, from: $0) }
    for client in clients { try client.greet() }
    #expect(try begin(8, of: clients, fixture.worker) == [4, 0, 5, 1, 6, 2, 7, 3])
  }

  @Test func aHealthCheckerThatOpensManyIsLikeAnyOther() throws {
    let fixture = try fixture()
    let address = SocketAddress(ipv4: 0x7F00_0005, port: 1)
    fixture.worker.addChecker(address)
    let clients = try (0..<4).map { _ in try Greeter(fixture, from: 0x7F00_0005) }
    #expect(clients.map(\.connection.demand) == [.checking, .checking, .checking, .raised])
  }

  @Test func eachDemandHasListsOfItsOwn() {
    let lists = Demand.allCases.flatMap { demand in
      Standing.allCases.map { SlotLists.List.waiting(demand, $0) }
    }
    #expect(lists == (0..<SlotLists.List.ranks).map { SlotLists.List(.waiting, rank: $0) })
  }

  @Test(arguments: [8, 9]) func aMessageInManyPartsComesLast(parts: Int) throws {
    let fixture = try fixture()
    let client = try Greeter(fixture)
    try client.greet(inParts: parts) { try fixture.worker.turn(waiting: 0) }
    #expect(client.isBegun && client.connection.demand == (parts > 8 ? .extreme : .low))
  }

  @Test func clientsWithLittleDemandComeBeforeOthers() throws {
    let fixture = try fixture()
    let busy = try (0..<5).map { _ in try Greeter(fixture, from: 0x7F00_0005) }
    let clients = busy + [try Greeter(fixture, from: 0x7F00_0006)]
    #expect(clients.map(\.connection.demand) == [.low, .low, .low, .raised, .raised, .low])
    for index in [3, 4, 1, 5] { try clients[index].greet() }
    #expect(try begin(4, of: clients, fixture.worker) == [1, 5, 3, 4])
  }

  @Test func theFirstOnesOfABusyClientLoseTheirLeadWhenTheyAreLate() throws {
    let fixture = try fixture()
    let worker = fixture.worker
    let others = try (0..<3).map { _ in try Greeter(fixture) }
    let busy = try (0..<18).map { _ in try Greeter(fixture, from: 0x7F00_0005) }
    let clients = others + [0, 5, 16, 17].map { busy[$0] }
    #expect(clients[3...].map(\.connection.demand) == [.low, .raised, .high, .high])
    for client in clients { try client.greet() }
    #expect(try begin(1, of: clients, worker) == [0])
    clock.advance(.milliseconds(51))
    var order = [0]
    while worker.hasWork {
      try worker.turn(waiting: 0)
      order += clients.indices.filter { clients[$0].isBegun && !order.contains($0) }
    }
    #expect(order == [0, 1, 2, 6, 5, 3, 4] && clients[3].connection.demand == .high)
  }

  @Test func inACrowdEverySecondOneCanResume() throws {
    let fixture = try fixture()
    for _ in 0..<64 { fixture.worker.handshakes.note(cost: .milliseconds(50)) }
    let clients = try (0..<3).map { _ in try Greeter(fixture) }
    let others = try (0..<3).map { _ in try Greeter(fixture) }
    let all = clients + others
    for client in clients { try client.greet(offersSession: true) }
    #expect(try begin(1, of: all, fixture.worker) == [0])
    clock.advance(.milliseconds(51))
    #expect(try begin(1, of: all, fixture.worker) == [1])
    try others[0].greet(offersSession: true)
    try others[1].greet()
    try others[2].greet()
    // The last of the first three came when nobody looked for sessions.
    #expect(try begin(4, of: all, fixture.worker) == [5, 3, 4, 2])
  }

  @Test func thoseThatTheKernelHadDroppedAreLastToBegin() throws {
    let fixture = try fixture()
    let clients = try (0..<6).map { _ in try Greeter(fixture) }
    for index in [4, 5] { clients[index].connection.standing = .retried }
    for client in clients { try client.greet() }
    #expect(try begin(1, of: clients, fixture.worker) == [0])
    clock.advance(.milliseconds(51))
    #expect(try begin(5, of: clients, fixture.worker) == [1, 3, 2, 5, 4])
  }

  /// At the end of a storm, new clients have the same lots as those that were dropped.
  @Test(arguments: [100, 101]) func theyComeBeforeThoseThatAreLateAnyway(later: Int) throws {
    let fixture = try fixture()
    let clients = try (0..<5).map { _ in try Greeter(fixture) }
    clients[4].connection.standing = .retried
    for client in clients[..<4] { try client.greet() }
    #expect(try begin(1, of: clients, fixture.worker) == [0])
    clock.advance(.milliseconds(later))
    try clients[4].greet()
    #expect(try begin(3, of: clients, fixture.worker) == (later > 100 ? [4, 1, 3] : [1, 3, 2]))
  }

  /// This worker does not control the filter.
  @Test(arguments: [false, true]) func theyAreKnownByTheLotsOfTheirLane(isBusy: Bool) throws {
    let fixture = try fixture()
    let (worker, lots) = (fixture.worker, 0.25..<0.75)
    worker.addChecker(SocketAddress(ipv4: 0x7F00_0005, port: 0))
    #expect(worker.state.takeFilter())
    worker.state.retriedLots.withLock { $0 = isBusy ? .init(busy: lots) : .init(low: lots) }
    let sources: [UInt32?] = (0..<80).map { $0 < 50 ? 0x7F00_0005 : nil }
    for client in try sources.map({ try Greeter(fixture, from: $0) }) {
      let connection = client.connection
      let isInLane = isBusy ? connection.demand.isBusy : connection.demand == .low
      let hasLot = lots.contains(worker.admission.hashes.lot(of: connection.peer))
      #expect((connection.standing == .retried) == (isInLane && hasLot))
    }
  }

  // MARK: Limits

  @Test func inAStormEverySixteenthStillGetsATicket() {
    var queue = HandshakeQueue(hasTLS: true)
    #expect((1...40).filter { _ in queue.takeTicket() } == [16, 32])
  }

  @Test func waitingHasItsOwnDeadlineAndLeavesTheHandshakeItsTime() throws {
    let fixture = try fixture()
    let clients = try (0..<6).map { _ in try Greeter(fixture) }
    for client in clients { try client.greet() }
    func ends(after time: Duration) throws -> [CloseReason?] {
      clock.advance(time)
      try fixture.worker.turn(waiting: 0)
      return clients.map(\.end)
    }
    let late = CloseReason.handshakeTimeout
    #expect(try begin(1, of: clients, fixture.worker) == [0])
    #expect(try ends(after: .seconds(50)) == [late, nil, nil, nil, nil, nil])
    #expect(try ends(after: .seconds(9)) == [late, nil, nil, nil, nil, nil])
    #expect(try ends(after: .seconds(2)) == [late, late, .overload, .overload, .overload, nil])
    #expect(try ends(after: .seconds(9)).last == late)
  }

  @Test func tooManyUnfinishedHandshakesCostTheOldestOfTheBusiestClient() throws {
    let fixture = try fixture { $0.handshakesMax = 3 }
    let busy = try (0..<5).map { _ in try Greeter(fixture, from: 0x7F00_0005) }
    let clients = busy + (try (0..<2).map { _ in try Greeter(fixture, from: 0x7F00_0006) })
    for index in [0, 3, 4, 5, 6] {
      try clients[index].greet()
      #expect(try begin(1, of: clients, fixture.worker) == [index])
    }
    #expect(clients.map(\.end) == [nil, nil, nil, .overload, .overload, nil, nil])
    #expect(fixture.worker.connections.count(.begun) == 3)
    #expect(fixture.worker.control.counts.levels[.handshakes] == 3)
  }

  @Test func aHandshakeCountsForItsClientUntilItEnds() throws {
    let fixture = try fixture { $0.handshakesPerAddressMax = 1 }
    let count = { fixture.worker.admission.handshakes.total }
    let clients = try (0..<3).map { _ in try Greeter(fixture, from: 0x7F00_0005) }
    try clients[0].greet()
    #expect(try begin(1, of: clients, fixture.worker) == [0])
    try clients[1].greet()
    try fixture.worker.turn(waiting: 0)
    #expect(clients[1].end == .addressLimit && count() == 1)
    clients[0].leave()
    while clients[0].end == nil { try fixture.worker.turn(waiting: 60_000) }
    #expect(count() == 0)
    // It failed, though the connection stays open until the client has read why.
    try clients[2].send(Array("GET / HTTP/1.1\r\n\r\n".utf8))
    try fixture.worker.turn(waiting: 0)
    #expect(clients[2].end == nil && count() == 0)
  }
}
