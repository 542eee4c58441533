import HTTP1
import Redirect
import Serving
import Status
import Sys
import Telemetry
import Testing

@testable import Daemon

struct AdminResponderTests {
  private let lifecycle = Lifecycle(log: .silent)
  private let metrics = MetricsRegistry()

  /// The status of the response to one request, while no node is active.
  private func status(
    _ request: String, fields: String = "Host: localhost", on host: String = "127.0.0.1",
    isAdmin: Bool = true
  ) throws -> Int? {
    let cell = ActiveNodeCell(status: DiscoveryStatus(source: .consul), time: .system)
    let sources = AdminResponder.Sources(
      metrics: metrics, processHealth: Published(ProcessHealth(since: .now())),
      lifecycle: lifecycle,
      pauses: PauseControl(cell: cell, hold: .standard, log: .silent, metrics: metrics),
      tlsStatus: Published(TLSStatus()),
      unsafeRedirects: UnsafeRedirectReporter(log: .silent, metrics: metrics),
      setup: .init(version: "1", started: TimeSource.system.now(), connectionsMax: 8, heldMax: 4))
    let responder = AdminResponder(
      isAdmin ? sources : nil, at: try #require(SocketAddress(numeric: host, port: 1)),
      health: RedirectResponder(cell: cell, settings: redirectSettings, time: .system))
    let bytes = Array("\(request) HTTP/1.1\r\n\(fields)\r\n\r\n".utf8)
    var parser = RequestParser()
    guard case .complete(let head) = parser.parse(bytes.span) else { return nil }
    let context = ResponseContext(
      keepsAlive: true, version: .http11, isHead: false,
      date: HTTPDate("Sun, 06 Nov 1994 08:49:37 GMT"), mayHold: false, isDraining: false)
    var outcome = ResponderOutcome.hold
    _ = [UInt8](capacity: responder.responseBytesMax) { output in
      outcome = responder.respond(to: head, bytes: bytes.span, context: context, into: &output)
    }
    return if case .responded(let status, _, _) = outcome { status } else { nil }
  }

  @Test(arguments: [
    ("GET /", 200), ("GET /status", 200), ("GET /metrics?a", 200), ("GET /livez", 200),
    ("GET /readyz", 503), ("GET /vault-redirector-health", 503), ("POST /metrics", 405),
    ("GET /drain", 405), ("GET /pause", 405), ("GET /v1/sys/health", 404),
  ])
  func routes(request: String, expected: Int) throws {
    #expect(try status(request) == expected)
  }

  @Test(arguments: ["GET /", "GET /metrics", "POST /drain", "POST /pause"])
  func theHealthListenerHasNoAdminRoutes(request: String) throws {
    #expect(try status(request, isAdmin: false) == 404)
  }

  @Test(arguments: [("example.com", 421), ("LOCALHOST:1", 200), ("[::1]:1", 200)])
  func aLoopbackListenerRejectsDNSRebinding(host: String, expected: Int) throws {
    #expect(try status("GET /livez", fields: "Host: \(host)") == expected)
  }

  @Test func metricsThatDoNotFitAreRefusedAndNotCut() throws {
    metrics.register {
      let samples = (0..<10_000).map { MetricSample(1, [("node", "\($0)")]) }
      return [MetricFamily("many", .gauge, help: "Too many.", samples)]
    }
    #expect(try status("GET /metrics") == 500)
  }

  @Test func repeatedFieldsAreFoundInOrder() throws {
    let bytes = Array(
      "GET / HTTP/1.1\r\nAccept: a \r\nHost: h\r\nACCEPT: \r\naccept:b\r\n\r\n".utf8)
    var parser = RequestParser()
    guard case .complete(let head) = parser.parse(bytes.span) else {
      Issue.record("the request head is not complete")
      return
    }
    var values: [Range<Int>] = []
    while let next = head.field("accept", in: bytes.span, after: values.last) {
      values.append(next)
    }
    #expect(values.map { String(decoding: bytes[$0], as: UTF8.self) } == ["a", "", "b"])
  }

  @Test func aDrainAppliesBeforeItsResponse() throws {
    #expect(try status("POST /drain") == 200)
    #expect(lifecycle.isDraining)
    #expect(try status("POST /undrain") == 200)
    #expect(!lifecycle.isDraining)
    lifecycle.enter(.draining(since: .now(), isFinal: true))
    #expect(try status("POST /undrain") == 409)
    #expect(lifecycle.isDraining)
  }

  @Test func aDrainNeedsLoopbackAndNoBrowser() throws {
    #expect(try status("POST /drain", on: "0.0.0.0") == 403)
    #expect(try status("POST /drain", fields: "Host: localhost\r\nOrigin: null") == 403)
  }
}
