import Glibc
import HTTP1
import Sys
import TestSupport
import Testing

@testable import Frontend
@testable import Serving

/// Tests how much one connection may do in a time slice, and when a held request is tried
/// again.
struct TimeSliceTests {
  private static let request = Array("GET / HTTP/1.1\r\nHost: a\r\n\r\n".utf8)

  private func send(_ client: borrowing FileDescriptor, _ bytes: [UInt8]) throws {
    // The array is readable during the call.
    try #require(unsafe Glibc.send(client.rawValue, bytes, bytes.count, 0) == bytes.count)
  }

  /// Sixty-four requests arrive at once. Each response costs one request of the slice's budget, and
  /// one more for each 512 bytes of its length, so a slice has only a few long responses. A body
  /// that is left out, because the request was HEAD, counts too.
  @Test(
    arguments: [(100, 64), (511, 64), (512, 32), (1024, 22), (4096, 8), (40_000, 1)], [true, false])
  func aLongResponseCountsAsSeveral(response: (bytes: Int, perSlice: Int), isSent: Bool) throws {
    let (bytes, responsesPerSlice) = response
    let fixture = try WorkerFixture {
      CountingResponder(responseBytes: isSent ? bytes : 100, unsentBytes: isSent ? 0 : bytes - 100)
    }
    let worker = fixture.worker
    let responder = try #require(fixture.responder as? CountingResponder)
    let client = try fixture.connect()
    while worker.connections.count < 1 { try worker.iterate(waiting: 60_000) }
    let connection = try #require(worker.connections.all.first)
    let other = try fixture.connect()
    while worker.connections.count < 2 { try worker.iterate(waiting: 60_000) }
    try send(client, [[UInt8]](repeating: Self.request, count: 64).flatMap { $0 })
    try worker.iterate(waiting: 60_000)
    #expect(connection.exchange.requests == responsesPerSlice)
    // Another client that sends a request now gets its response in the next iteration.
    try send(other, Self.request)
    try worker.iterate(waiting: 60_000)
    #expect(connection.exchange.requests <= 2 * responsesPerSlice)
    #expect(responder.calls == connection.exchange.requests + 1)
  }

  /// A held request is tried again only after a publication, whatever else wakes the worker.
  @Test func aHeldRequestIsRetriedAfterAPublication() throws {
    let clock = ManualClock()
    let fixture = try WorkerFixture(
      time: clock.source
    ) { CountingResponder(holds: true) }
    let worker = fixture.worker
    let responder = try #require(fixture.responder as? CountingResponder)
    let client = try fixture.connect()
    try send(client, Self.request)
    while worker.connections.heldCount == 0 { try worker.iterate(waiting: 60_000) }
    #expect(responder.calls == 1)

    // A wakeup without a publication.
    fixture.control.wakeup.signal()
    try worker.iterate(waiting: 60_000)
    // Another connection, whose request head is late.
    let late = try fixture.connect()
    while worker.connections.count < 2 { try worker.iterate(waiting: 60_000) }
    try send(late, Array(Self.request.dropLast()))
    try worker.iterate(waiting: 60_000)
    clock.advance(by: .seconds(30))
    for _ in 0..<3 { try worker.iterate(waiting: 0) }
    #expect(worker.context.counts.responses[408]?[.get] == 1)
    // An event on the held connection itself: the client shuts down its sending side, and waits.
    try #require(shutdown(client.rawValue, Int32(SHUT_WR)) == 0)
    try worker.iterate(waiting: 60_000)
    #expect(responder.calls == 1)

    fixture.control.announce()
    try worker.iterate(waiting: 60_000)
    #expect(responder.calls == 2)
    #expect(worker.connections.heldCount == 1)
    for _ in 0..<3 { try worker.iterate(waiting: 0) }
    #expect(responder.calls == 2)

    responder.holds = false
    fixture.control.announce()
    try worker.iterate(waiting: 60_000)
    #expect(responder.calls == 3)
    #expect(worker.connections.heldCount == 0)
  }
}

/// Counts its requests. It holds a request if `holds` is true and it may, else it responds with
/// `responseBytes` bytes.
private final class CountingResponder: Responder {
  let responseBytesMax = 64 << 10
  private let responseBytes: Int
  private let unsentBytes: Int
  var holds: Bool
  private(set) var calls = 0

  /// - Parameter responseBytes: 50 or more.
  init(responseBytes: Int = 100, unsentBytes: Int = 0, holds: Bool = false) {
    self.responseBytes = responseBytes
    self.unsentBytes = unsentBytes
    self.holds = holds
  }

  func holdTime(waited: Duration) -> Duration { .seconds(600) }

  func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome {
    calls += 1
    if holds, context.mayHold { return .hold }
    let end = output.count + responseBytes - 4
    output.append("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nX: ")
    while output.count < end { output.append(UInt8(ascii: "x")) }
    output.append("\r\n\r\n")
    return .responded(status: 200, unsentBytes: unsentBytes)
  }

  func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) {
    output.append(Response(status: status, body: []), server: Span(), context: context)
  }
}
