import Glibc
import Sys
import Testing

@testable import Frontend

/// Tests which connection is closed when another one needs its place.
struct RoomTests {
  private let clock = HandClock()

  private func fixture() throws -> WorkerFixture {
    try WorkerFixture(time: clock.source) { MisbehavingResponder() }
  }

  /// Connects a client that sends `text`, and waits until the worker has read that.
  private func connect(_ fixture: WorkerFixture, _ text: String = "") throws -> Greeter {
    let client = try Greeter(fixture)
    if text.isEmpty { return client }
    try client.send(Array(text.utf8))
    while case .readingHead(.due) = client.connection.phase {
      try fixture.worker.turn(waiting: 60_000)
    }
    return client
  }

  private static let request = "GET /ok HTTP/1.1\r\nHost: a\r\n\r\n"

  @Test func itIsTheOneWithoutProgressForLongest() throws {
    let fixture = try fixture()
    let worker = fixture.worker
    let idle = try connect(fixture, Self.request)
    clock.advance(.milliseconds(100))
    let silent = try connect(fixture)
    clock.advance(.milliseconds(100))
    let late = try connect(fixture, Self.request)
    clock.advance(.seconds(1))
    try worker.turn(waiting: 0)
    for client in [idle, silent, late] {
      #expect(client.end == nil && worker.makeRoom() && client.end == .reclaimed)
    }
    #expect(!worker.makeRoom())
  }

  /// As one of several workers, which is asked for room by another one.
  @Test func aWorkerThatNeverHadAConnectionHasNoneToClose() throws {
    let worker = try fixture().worker
    #expect(SlotLists.List.all.allSatisfy { worker.connections.first($0) == nil })
    #expect(!worker.makeRoom())
  }

  @Test func whoHasJustBegunHasASecond() throws {
    let fixture = try fixture()
    let worker = fixture.worker
    let silent = try connect(fixture)
    clock.advance(.milliseconds(500))
    let idle = try connect(fixture, Self.request)
    clock.advance(.milliseconds(499))
    try worker.turn(waiting: 0)
    #expect(worker.makeRoom() && idle.end == .reclaimed)
    #expect(!worker.makeRoom())
    clock.advance(.milliseconds(1))
    try worker.turn(waiting: 0)
    #expect(worker.makeRoom() && silent.end == .reclaimed)
  }

  @Test func answersInTheKernelHaveASecond() throws {
    let fixture = try fixture()
    let (worker, client) = (fixture.worker, try connect(fixture))
    // Twice as many answers as the client's kernel takes.
    for round in 1...160 {
      try client.send(Array(String(repeating: Self.request, count: 50).utf8))
      while client.connection.requests < 50 * round { try worker.turn(waiting: 60_000) }
    }
    try #require(client.connection.list == .idle && !client.connection.transport.isOnItsWay)
    #expect(!worker.makeRoom())
    clock.advance(.seconds(1))
    try worker.turn(waiting: 0)
    #expect(worker.makeRoom() && client.end == .reclaimed)
  }

  /// Otherwise a few clients could keep every place, and everybody else out.
  @Test(
    arguments: [
      ("G", CloseReason.reclaimed), ("X\r\n\r\n", .badRequest),
      ("POST /ok HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n", .reclaimed),
    ])
  func nothingHoldsAPlaceForLong(text: String, reason: CloseReason) throws {
    let fixture = try fixture()
    let client = try connect(fixture, text)
    #expect(!fixture.worker.makeRoom())
    clock.advance(.seconds(1))
    try fixture.worker.turn(waiting: 0)
    #expect(fixture.worker.makeRoom() && client.end == reason)
  }

  /// A client that always has half of its next request here is never idle.
  ///
  /// - Parameter isTaken: another worker has accepted the newcomer, and left the request for room.
  @Test(arguments: [false, true])
  func ifNobodyMayBeClosedOneEndsWithItsAnswer(isTaken: Bool) throws {
    let fixture = try WorkerFixture(time: clock.source, change: { $0.connectionsMax = 1 }) {
      MisbehavingResponder()
    }
    let client = try connect(fixture, "G")
    let admission = fixture.worker.admission
    let newcomer = isTaken ? nil : try fixture.connect()
    if isTaken { admission.askForRoom(now: fixture.worker.now) }
    while admission.fullSince == nil { try fixture.worker.turn(waiting: 60_000) }
    for count in 1...3 {
      if count == 3 { clock.advance(.seconds(1)) }
      try client.send(Array("\(Self.request.dropFirst())G".utf8))
      while client.connection.requests < count { try fixture.worker.turn(waiting: 60_000) }
      let keepsPlace = if case .readingHead = client.connection.phase { true } else { false }
      #expect(keepsPlace == (isTaken || count < 3))
    }
    #expect((admission.fullSince == nil) == isTaken)
    withExtendedLifetime(newcomer) {}
  }

  /// Lets so many connections wait in the kernel.
  private func crowd(_ fixture: WorkerFixture, with count: Int) throws {
    // A connection stays in the kernel's queue when its client closes it.
    for _ in 0..<count { _ = try fixture.connect() }
    while fixture.worker.countWaiting() < count { sched_yield() }
  }

  @Test func asManyEndWithTheirAnswersAsWait() throws {
    let fixture = try WorkerFixture(time: clock.source, change: { $0.connectionsMax = 5 }) {
      MisbehavingResponder()
    }
    let clients = try (0..<5).map { _ in try connect(fixture, "G") }
    try crowd(fixture, with: 3)
    while fixture.worker.admission.fullSince == nil { try fixture.worker.turn(waiting: 60_000) }
    for count in 1...2 {
      clock.advance(.milliseconds(600))
      for client in clients {
        try client.send(Array("\(Self.request.dropFirst())G".utf8))
        while client.connection.requests < count { try fixture.worker.turn(waiting: 60_000) }
      }
    }
    #expect(clients.count { if case .lingering = $0.connection.phase { true } else { false } } == 3)
  }

  /// A crowd of honest clients behind one address must wait, and not be closed.
  @Test(arguments: [
    (stalled: 4, waiting: 9, hosts: 1, moves: true), (3, 9, 1, false), (4, 8, 1, false),
    (4, 9, 8, false),
  ])
  func aQueueBehindStalledClientsMoves(stalled: Int, waiting: Int, hosts: Int, moves: Bool) throws {
    let fixture = try WorkerFixture(time: clock.source, change: { $0.connectionsMax = 8 }) {
      MisbehavingResponder()
    }
    let worker = fixture.worker
    let silent = try (0..<stalled).map { _ in try connect(fixture) }
    clock.advance(.seconds(1))
    try worker.turn(waiting: 0)
    for client in silent { #expect(worker.makeRoom() && client.end == .reclaimed) }
    let clients = try (0..<8).map { try Greeter(fixture, from: 0x7F00_0101 + UInt32($0 % hosts)) }
    try crowd(fixture, with: waiting)
    #expect(worker.makeRoom() == moves)
    #expect(clients.indices.filter { clients[$0].end != nil } == (moves ? [7] : []))
  }

  /// Its backlog is 64, so no more can wait than there are places.
  @Test(arguments: [48, 49]) func soDoesOneThatNearlyFillsTheBacklog(waiting: Int) throws {
    let fixture = try WorkerFixture(time: clock.source) { MisbehavingResponder() }
    let start = fixture.worker.now
    clock.advance(.seconds(5))
    let clients = try (0..<4).map { _ in try Greeter(fixture, from: 0x7F00_0101) }
    try crowd(fixture, with: waiting)
    fixture.worker.admission.askForRoom(now: start)
    #expect(fixture.worker.makeRoom() == (waiting == 49) && clients[0].end == nil)
  }

  /// Clients may leave just before they would count as stalled.
  @Test(arguments: [4, 5]) func aQueueThatNeverEndsMoves(seconds: Int) throws {
    let fixture = try WorkerFixture(time: clock.source, change: { $0.connectionsMax = 4 }) {
      MisbehavingResponder()
    }
    let start = fixture.worker.now
    clock.advance(.seconds(seconds))
    let clients = try (0..<4).map { _ in try Greeter(fixture, from: 0x7F00_0101) }
    try crowd(fixture, with: 5)
    fixture.worker.admission.askForRoom(now: start)
    #expect(fixture.worker.makeRoom() == (seconds == 5))
    #expect(clients[3].end == (seconds == 5 ? .reclaimed : nil))
  }

  /// Empty TLS records would do the same without end.
  @Test func whoSendsNoRequestEndsLikeAnActiveOne() throws {
    let fixture = try WorkerFixture(time: clock.source, change: { $0.connectionsMax = 1 }) {
      MisbehavingResponder()
    }
    clock.advance(.seconds(1))
    let client = try connect(fixture, Self.request)
    try client.send(Array("\r\n".utf8))
    try crowd(fixture, with: 1)
    fixture.worker.admission.askForRoom(now: fixture.worker.now - .seconds(1))
    client.connection.transport.becomeReadable()
    client.connection.advance(on: fixture.worker)
    #expect(client.end == .reclaimed)
  }

  @Test func aBodyThatArrivesHidesNobody() throws {
    let fixture = try fixture()
    let text = "PUT /ok HTTP/1.1\r\nHost: a\r\nContent-Length: 99999\r\n\r\n"
    let upload = try connect(fixture, text)
    let slow = try connect(fixture, "G")
    clock.advance(.seconds(1))
    try upload.send(Array(repeating: 1, count: 16 << 10))
    while upload.connection.transport.hasUnreadBytes { try fixture.worker.turn(waiting: 60_000) }
    #expect(fixture.worker.makeRoom() && slow.end == .reclaimed)
  }

  @Test func manyWhoPipelineTakeTurns() throws {
    let fixture = try WorkerFixture(
      time: clock.source, change: { ($0.turnQueuedMax, $0.turnRequestsMax) = (2, 1) }
    ) { MisbehavingResponder() }
    let clients = try (0..<6).map { _ in
      try connect(fixture, String(repeating: Self.request, count: 50))
    }
    let before = clients.map(\.connection.requests)
    for _ in 0..<3 { try fixture.worker.turn(waiting: 0) }
    #expect(clients.map(\.connection.requests) == before.map { $0 + 1 })
  }

  @Test func whoHasLeftTakesNoTurn() throws {
    let fixture = try WorkerFixture(
      time: clock.source, change: { ($0.turnQueuedMax, $0.turnRequestsMax) = (1, 1) }
    ) { MisbehavingResponder() }
    let clients = try (0..<4).map { _ in
      try connect(fixture, String(repeating: Self.request, count: 50))
    }
    let last = try #require(clients.first { $0.connection.token == fixture.worker.queue.last })
    for client in clients where client !== last { client.connection.close(fixture.worker, .reset) }
    let before = last.connection.requests
    try fixture.worker.turn(waiting: 0)
    #expect(last.connection.requests == before + 1 && fixture.worker.queue.count == 1)
  }

  @Test(arguments: [1, 16 << 10])
  func onlyABodyThatArrivesFastIsProgress(bytes: Int) throws {
    let fixture = try fixture()
    let text = "POST /ok HTTP/1.1\r\nHost: a\r\nContent-Length: 99999\r\n\r\n"
    let client = try connect(fixture, text)
    clock.advance(.seconds(1))
    try client.send(Array(repeating: 1, count: bytes))
    while client.connection.transport.hasUnreadBytes { try fixture.worker.turn(waiting: 60_000) }
    #expect(fixture.worker.makeRoom() == (bytes == 1))
    #expect(client.end == (bytes == 1 ? .reclaimed : nil))
    if bytes == 1 { return }
    clock.advance(.seconds(1))
    try fixture.worker.turn(waiting: 0)
    #expect(fixture.worker.makeRoom() && client.end == .reclaimed)
  }

  @Test func whoSendsAfterItsLastAnswerIsNotSpared() throws {
    let fixture = try fixture()
    let client = try connect(fixture, "X\r\n\r\n")
    clock.advance(.seconds(1))
    try fixture.worker.turn(waiting: 0)
    fixture.worker.resumeLater(client.connection)
    #expect(fixture.worker.makeRoom() && client.end == .badRequest)
  }

  @Test func whoseRequestHasArrivedStays() throws {
    let fixture = try fixture()
    let client = try connect(fixture, Self.request)
    // The worker does not run for a while.
    clock.advance(.seconds(2))
    try client.send(Array(Self.request.utf8))
    #expect(!fixture.worker.makeRoom())
    try fixture.worker.turn(waiting: 0)
    #expect(client.connection.requests == 2)
  }

  @Test func whoseRequestHasArrivedHidesNobody() throws {
    let fixture = try fixture()
    let client = try connect(fixture, "GET /ok HTTP/1.1\r\n")
    clock.advance(.seconds(1))
    let idle = try connect(fixture, Self.request)
    try client.send(Array("Host: a\r\n\r\n".utf8))
    #expect(fixture.worker.makeRoom() && idle.end == .reclaimed)
    #expect(!fixture.worker.makeRoom() && client.end == nil)
  }

  /// On the port for health checks. A client could otherwise keep everybody out by sending all the
  /// time.
  @Test(arguments: ["", "G", "X\r\n\r\n", Self.request])
  func whoKeepsSendingIsSparedOnlyOnce(text: String) throws {
    let fixture = try WorkerFixture(time: clock.source, change: { $0.oldestGivesWay = true }) {
      MisbehavingResponder()
    }
    let client = try connect(fixture, text)
    try client.send(Array("E".utf8))
    #expect(fixture.worker.makeRoom() == !text.isEmpty)
  }

  /// Slow turns would otherwise let the kernel's queue fill up.
  @Test func newConnectionsOfOneClientDoNotShieldAnother() throws {
    let fixture = try WorkerFixture(time: clock.source, change: { $0.oldestGivesWay = true }) {
      MisbehavingResponder()
    }
    let old = try connect(fixture, Self.request)
    let new = try (0..<2).map { _ in try Greeter(fixture, from: 0x7F00_0005) }
    for client in new { try client.send(Array("G".utf8)) }
    #expect(fixture.worker.makeRoom() && old.end == .reclaimed)
  }

  // MARK: TLS handshakes

  private func greeters(
    _ addresses: [UInt32?], _ change: (inout FrontendLimits) -> Void = { _ in }
  ) throws -> (WorkerFixture, [Greeter]) {
    let fixture = try WorkerFixture(
      time: clock.source, security: Listener.Security.tls.get(),
      change: {
        $0.turnHandshakesMax = 1
        change(&$0)
      }
    ) { MisbehavingResponder() }
    return (fixture, try addresses.map { try Greeter(fixture, from: $0) })
  }

  @Test func whoHasSentSomethingInTimeStays() throws {
    let (fixture, clients) = try greeters([nil]) { $0.connectionsMax = 1 }
    // The worker does not run for a while.
    clock.advance(.seconds(2))
    let next = try fixture.connect()
    try clients[0].greet()
    try fixture.worker.turn(waiting: 0)
    #expect(clients[0].isBegun)
    withExtendedLifetime(next) {}
  }

  @Test func whoHasSaidNothingIsNoHandshakeThatWasShed() throws {
    let (fixture, clients) = try greeters([nil])
    clock.advance(.seconds(1))
    try fixture.worker.turn(waiting: 0)
    #expect(fixture.worker.makeRoom() && clients[0].end == .reclaimed)
  }

  @Test func aHelloThatComesByteByByteIsNoProgress() throws {
    let (fixture, clients) = try greeters([nil])
    try clients[0].greet(inParts: 5) {
      try fixture.worker.turn(waiting: 0)
      guard clients[0].end == nil else { return }
      clock.advance(.milliseconds(300))
      try fixture.worker.turn(waiting: 0)
      _ = fixture.worker.makeRoom()
    }
    #expect(clients[0].end == .overload)
  }

  @Test func norDoesItHideBehindANewerConnection() throws {
    let (fixture, clients) = try greeters([nil])
    try clients[0].send([22, 3, 1, 0, 100, 1])
    try fixture.worker.turn(waiting: 0)
    clock.advance(.seconds(1))
    let newer = try Greeter(fixture)
    try clients[0].send([0])
    try fixture.worker.turn(waiting: 0)
    #expect(fixture.worker.makeRoom() && clients[0].end == .overload && newer.end == nil)
  }

  /// As after a HelloRetryRequest.
  @Test func whoMustSendMoreOfItsHelloHasASecondAfterItsTurn() throws {
    let (fixture, clients) = try greeters([nil, nil])
    try clients[0].greet()
    try clients[1].send([22, 3, 1])
    try fixture.worker.turn(waiting: 0)
    clients[0].connection.close(fixture.worker, .answered)
    for (time, isClosed) in [(2000, false), (999, false), (1, true)] {
      clock.advance(.milliseconds(time))
      try fixture.worker.turn(waiting: 0)
      #expect(fixture.worker.makeRoom() == isClosed)
    }
  }

  @Test func whoHasWaitedForItsTurnHasASecondAfterIt() throws {
    let (fixture, clients) = try greeters([nil, nil])
    for client in clients { try client.greet() }
    try fixture.worker.turn(waiting: 0)
    clock.advance(.seconds(2))
    try fixture.worker.turn(waiting: 0)
    #expect(clients[1].isBegun)
    #expect(fixture.worker.makeRoom() && clients[0].end == .overload)
    #expect(!fixture.worker.makeRoom() && clients[1].end == nil)
  }
}
