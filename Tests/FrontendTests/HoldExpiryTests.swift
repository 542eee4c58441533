import HTTP1
import Sys
import TestSupport
import Testing

@testable import Frontend
@testable import Serving

/// Which responses send their client back to the load balancer, by closing the connection.
struct HoldExpiryTests {
  private static let request = "GET /v1/a HTTP/1.1\r\nHost: a\r\n\r\n"

  private let clock = ManualClock()

  private func fixture(holdsMax: Int = 10) throws -> WorkerFixture {
    try WorkerFixture(time: clock.source, change: { $0.capacity.heldRequests = holdsMax }) {
      HoldingResponder()
    }
  }

  private func wait(_ time: Duration, in fixture: WorkerFixture) throws {
    clock.advance(by: time)
    repeat { try fixture.worker.iterate(waiting: 0) } while fixture.worker.hasWork
  }

  private func client(sending text: String, to fixture: WorkerFixture) throws -> RawClient {
    let client = try RawClient(fixture)
    try client.send(Array(text.utf8))
    try wait(.zero, in: fixture)
    return client
  }

  @Test(arguments: [request, "PUT /v1/a HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}"])
  func anExpiredHoldClosesItsConnection(request: String) throws {
    let fixture = try fixture()
    let client = try client(sending: request, to: fixture)
    try wait(.seconds(11), in: fixture)
    #expect(client.readStatuses() == [503])
    #expect(client.connection.phase == .lingering(.responded, isFINSent: true))
  }

  @Test func aPipelinedRequestIsServedFirst() throws {
    let fixture = try fixture()
    let client = try client(sending: Self.request + Self.request, to: fixture)
    try wait(.seconds(11), in: fixture)
    #expect(client.connection.phase.isHolding)
    try wait(.seconds(11), in: fixture)
    #expect(client.readStatuses() == [503, 503])
    #expect(client.connection.phase.isLingering)
  }

  @Test func aHoldThatEndsInTimeKeepsItsConnection() throws {
    let fixture = try fixture()
    let client = try client(sending: Self.request, to: fixture)
    try #require(client.connection.phase.isHolding)
    try #require(fixture.responder as? HoldingResponder).hasNode = true
    fixture.control.announce()
    try wait(.seconds(1), in: fixture)
    #expect(client.readStatuses() == [307])
    #expect(client.connection.phase == .readingHead(.idle))
  }

  /// Otherwise each of a client's quick retries would cost a handshake.
  @Test func a503WithoutAHoldKeepsItsConnection() throws {
    let fixture = try fixture(holdsMax: 0)
    let client = try client(sending: Self.request, to: fixture)
    #expect(client.readStatuses() == [503])
    #expect(client.connection.phase == .readingHead(.idle))
  }
}

/// Holds every request for ten seconds, until it has a node.
private final class HoldingResponder: Responder {
  var hasNode = false

  func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome {
    if !hasNode, context.mayHold { return .hold }
    let response = Response(status: hasNode ? 307 : 503, body: [])
    return output.append(response, server: Span(), context: context)
  }

  func holdTime(waited: Duration) -> Duration { .seconds(10) }

  func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) {
    output.append(Response(status: status, body: []), server: Span(), context: context)
  }
}
