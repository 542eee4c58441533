import Glibc
import ProxyProtocol
import Sys
import Testing

@testable import Frontend

/// Tests that a connection whose handshake waits in a crowd loses its objects, and nothing else.
struct ParkingTests {
  private let clock = HandClock()
  private let fixture: WorkerFixture
  private var worker: Worker { fixture.worker }
  private let others: [Greeter]

  /// A worker behind a load balancer, with a crowd. It begins no more handshakes than one in a
  /// turn, and those of the crowd first.
  init() throws {
    let sources = [try #require(AddressBlock("127.0.0.0/8"))]
    let fixture = try WorkerFixture(
      time: clock.source, security: Listener.Security.tls.get(),
      proxyProtocol: ProxyPolicy(mode: .any, sources: sources),
      change: { ($0.turnHandshakesMax, $0.handshakesPerAddressMax) = (1, 100) }
    ) { MisbehavingResponder() }
    self.fixture = fixture
    others = try (0..<30).map { _ in try Greeter(fixture) }
    for client in others {
      try client.send(Array("PROXY UNKNOWN\r\n".utf8) + Greeter.hello(offersSession: false))
    }
    try worker.turn(waiting: 0)
    clock.advance(.milliseconds(51))
    try worker.turn(waiting: 0)
    try #require(worker.handshakes.isCrowded)
  }

  /// Lets a client join the queue behind the crowd.
  ///
  /// - Returns: the token of its connection, which is not parked yet.
  private func join(_ client: borrowing FileDescriptor) throws -> UInt64 {
    let count = worker.connections.count
    while worker.connections.count == count { try worker.turn(waiting: 0) }
    let connection = try #require(worker.connections.all.max { $0.id < $1.id })
    clock.advance(.milliseconds(1))
    let header = Array("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n".utf8)
    send(header, client)
    while connection.proxy.client == nil { try worker.turn(waiting: 0) }
    connection.standing = .retried
    clock.advance(.milliseconds(1))
    send(Greeter.hello(offersSession: false), client)
    while !connection.phase.isWaitingForTurn { try worker.turn(waiting: 0) }
    return connection.token
  }

  private func send(_ bytes: [UInt8], _ client: borrowing FileDescriptor) {
    // The array is readable during the call.
    let sent = unsafe Glibc.send(client.number, bytes, bytes.count, 0)
    #expect(sent == bytes.count)
  }

  /// Parks a connection, and returns whether its object is gone.
  private func park(_ token: UInt64) -> Bool {
    weak let before = worker.connections.find(token: token)
    worker.connections.park(token: token)
    return before == nil
  }

  /// All stored properties, also those that will be added, but for what `beginTurn` renews.
  private func properties(_ token: UInt64) throws -> [String] {
    let connection = try #require(worker.connections.find(token: token))
    let transport = connection.transport
    let own = Mirror(reflecting: connection).children.filter { $0.label != "requestsLeft" }
    return own.map { "\($0.label ?? ""): \($0.value)" }
      + ["\(transport.number) \(transport.isReadable) \(transport.hasReceived)"]
  }

  @Test func itComesBackAsItWas() throws {
    let client = try fixture.connect()
    let token = try join(client)
    let before = try properties(token)
    #expect(park(token))
    #expect(try properties(token) == before && before.count > 20)
  }

  @Test func itIsFoundInEveryWay() throws {
    let client = try fixture.connect()
    let token = try join(client)
    let (table, list) = (worker.connections, SlotLists.List.waiting(.low, .retried))
    let slot = try #require(table.find(token: token)?.slot)
    #expect(park(token) && table.find(slot: slot)?.token == token)
    #expect(park(token) && table.first(list)?.token == token)
    #expect(park(token) && table.all(list).map(\.token) == [token])
    #expect(park(token) && table.all.count == table.count)
    #expect(park(token) && table.find(token: token + 1 << 32) == nil)
  }

  @Test func itHasItsTurn() throws {
    let client = try fixture.connect()
    let token = try join(client)
    #expect(park(token))
    while worker.hasWork { try worker.turn(waiting: 0) }
    var first: UInt8 = 0
    // recv(2) writes one byte.
    let count = unsafe recv(client.number, &first, 1, 0)
    #expect(count == 1 && first == 22)
  }

  @Test(arguments: [false, true]) func itEndsLikeAnyOther(leaves: Bool) throws {
    let client = try fixture.connect()
    let token = try join(client)
    #expect(park(token))
    if leaves { shutdown(client.number, Int32(SHUT_WR)) } else { clock.advance(.seconds(61)) }
    while worker.hasWork { try worker.turn(waiting: 0) }
    #expect(worker.connections.find(token: token) == nil)
    #expect(fixture.closed(.abandonedHandshake) == (leaves ? 1 : 0))
    #expect(worker.admission.handshakes.total == worker.connections.count)
  }

  @Test func oneThatIsInUseOrBegunStays() throws {
    let client = try fixture.connect()
    let token = try join(client)
    withExtendedLifetime(worker.connections.find(token: token)) { #expect(!park(token)) }
    while worker.hasWork { try worker.turn(waiting: 0) }
    #expect(!park(token) && worker.connections.find(token: token)?.transport.number ?? -1 >= 0)
  }

  @Test func theWorkerParksThoseThatItDoesNotBegin() throws {
    let client = try fixture.connect()
    let count = worker.connections.count
    while worker.connections.count == count { try worker.turn(waiting: 0) }
    send(Array("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n".utf8), client)
    weak let connection = worker.connections.all.max { $0.id < $1.id }
    while connection?.proxy.client == nil { try worker.turn(waiting: 0) }
    connection?.standing = .retried
    send(Greeter.hello(offersSession: false), client)
    while connection?.phase.isWaitingForTurn == false, worker.hasWork {
      try worker.turn(waiting: 0)
    }
    #expect(connection == nil && worker.connections.count == count + 1)
  }
}
