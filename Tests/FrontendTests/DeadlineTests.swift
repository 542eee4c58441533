import Glibc
import ProxyProtocol
import Sys
import TestSupport
import Testing

@testable import Frontend
@testable import Serving

/// Each phase of a connection ends at its own deadline, and not before.
struct DeadlineTests {
  private static let head = "PUT /ok HTTP/1.1\r\nHost: a\r\n"
  private static let request = head + "\r\n"

  private let clock = ManualClock()

  /// No two timeouts are equal, so a phase that takes another's fails.
  private func fixture(
    security: Listener.Security = .plain, proxyProtocol: ProxyPolicy = .off
  ) throws -> WorkerFixture {
    try WorkerFixture(
      time: clock.source, security: security, proxyProtocol: proxyProtocol,
      change: {
        $0.timeouts.proxyHeader = Timeout(seconds: 3)
        $0.timeouts.body = Timeout(seconds: 5)
        $0.timeouts.handshake = Timeout(seconds: 7)
        $0.timeouts.head = Timeout(seconds: 10)
        $0.timeouts.write = Timeout(seconds: 13)
        $0.timeouts.linger = Timeout(seconds: 17)
        $0.timeouts.keepAlive = Timeout(seconds: 75)
      }
    ) { MisbehavingResponder() }
  }

  private func wait(_ time: Duration, in fixture: WorkerFixture) throws {
    clock.advance(by: time)
    repeat { try fixture.worker.iterate(waiting: 0) } while fixture.worker.hasWork
  }

  /// Sends bytes, and lets the worker handle them.
  private func send(_ bytes: some Collection<UInt8>, _ client: RawClient, _ fixture: WorkerFixture)
    throws
  {
    if !bytes.isEmpty { try client.send(Array(bytes)) }
    try wait(.zero, in: fixture)
  }

  /// Checks that the connection leaves its phase after this time, and ends for this reason.
  private func expectEnd(
    of client: RawClient, in fixture: WorkerFixture, after seconds: Int, _ reason: CloseReason,
    sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    let phase = client.connection.phase
    try wait(.seconds(seconds) - .milliseconds(1), in: fixture)
    #expect(client.connection.phase == phase, sourceLocation: sourceLocation)
    try wait(.milliseconds(1 + DeadlineQueue.tickMilliseconds), in: fixture)
    #expect(client.connection.phase != phase, sourceLocation: sourceLocation)
    // The worker may still linger, since this client does not close.
    try wait(.seconds(18), in: fixture)
    try #require(client.closeReason == reason, sourceLocation: sourceLocation)
    #expect(fixture.closed(reason) == 1, sourceLocation: sourceLocation)
  }

  @Test(arguments: [
    // A client that has asked nothing gets no 408.
    ("", 10, CloseReason.headTimeout, [Int]()),
    (head, 10, .headTimeout, [408]),
    (request + "G", 10, .headTimeout, [200, 408]),
    (request, 75, .keepAliveTimeout, [200]),
    // Some clients send an empty line after a body (RFC 9112 §2.2). It begins no request.
    (head + "Content-Length: 1\r\n\r\nx\r\n", 75, .keepAliveTimeout, [200]),
    (head + "Content-Length: 5\r\n\r\nhal", 5, .bodyTimeout, [200]),
    (head + "Expect: 100-continue\r\nContent-Length: 5\r\n\r\n", 17, .responded, [200]),
  ])
  func aClientFallsSilent(sent: String, seconds: Int, reason: CloseReason, statuses: [Int]) throws {
    let fixture = try fixture()
    let client = try RawClient(fixture)
    try send(sent.utf8, client, fixture)
    try expectEnd(of: client, in: fixture, after: seconds, reason)
    #expect(client.readStatuses() == statuses)
  }

  @Test func sendingAByteASecondDoesNotExtendAHead() throws {
    let fixture = try fixture()
    let client = try RawClient(fixture)
    for byte in Self.head.utf8.prefix(9) {
      try send([byte], client, fixture)
      try wait(.seconds(1), in: fixture)
    }
    try expectEnd(of: client, in: fixture, after: 1, .headTimeout)
    #expect(client.readStatuses() == [408])
  }

  /// A partial header stays in the socket, and unread input extends a deadline once, by a second.
  @Test(arguments: ["", "PROXY TCP4 192.0.2."])
  func aProxyHeaderIsLeftUnfinished(sent: String) throws {
    let loopback = try #require(AddressBlock("127.0.0.0/8"))
    let fixture = try fixture(proxyProtocol: ProxyPolicy(mode: .v1, sources: [loopback]))
    let client = try RawClient(fixture)
    try send(sent.utf8, client, fixture)
    let tick = Duration.milliseconds(DeadlineQueue.tickMilliseconds)
    if !sent.isEmpty { try wait(.seconds(3) + tick, in: fixture) }
    try expectEnd(of: client, in: fixture, after: sent.isEmpty ? 3 : 1, .proxyHeaderTimeout)
  }

  @Test func aSilentHealthCheckHasAsLongAsWithoutProxyProtocol() throws {
    let fixture = try fixture(proxyProtocol: ProxyPolicy(mode: .v2, sources: []).forHealthChecks)
    let client = try RawClient(fixture)
    try wait(.zero, in: fixture)
    try expectEnd(of: client, in: fixture, after: 10, .headTimeout)
  }

  @Test(arguments: [0, 1, 5, 60, RawClient.clientHello.count])
  func aHandshakeIsLeftUnfinished(afterBytes count: Int) throws {
    let fixture = try fixture(security: Listener.Security.tls.get())
    let client = try RawClient(fixture)
    try send(RawClient.clientHello.prefix(count), client, fixture)
    try expectEnd(of: client, in: fixture, after: 7, .handshakeTimeout)
  }

  /// As when the process was stopped. There are more clients than the events of one iteration.
  @Test(arguments: [("", request), (head, "\r\n"), (request, request)])
  func aLateWorkerServesWhatHasArrived(first: String, meanwhile: String) throws {
    let fixture = try fixture()
    let clients = try (0..<300).map { _ in try RawClient(fixture) }
    for client in clients { try send(first.utf8, client, fixture) }
    for client in clients.dropLast() { try client.send(Array(meanwhile.utf8)) }
    try wait(.seconds(76), in: fixture)
    #expect(clients.dropLast().allSatisfy { $0.connection.phase == .readingHead(.idle) })
    #expect(clients.last?.connection.phase != .readingHead(.idle))
  }
}
