import HTTP1
import Redirect
import Synchronization
import Sys
import TestSupport
import Testing

/// A cell with a responder, which serves one request at a time.
final class Fixture {
  let clock: ManualClock
  let cell: ActiveNodeCell
  let responder: RedirectResponder

  convenience init(
    source: DiscoveryStatus.Source = .consul, grace: Duration = .zero,
    stale: Duration = .zero, reportLoop: @escaping @Sendable (ActiveNode) -> Void = { _ in }
  ) {
    let clock = ManualClock()
    let cell = ActiveNodeCell(status: DiscoveryStatus(source: source), time: clock.source)
    self.init(
      cell: cell, clock: clock, consulHostPort: source == .consul ? "127.0.0.1:8500" : nil,
      grace: grace, stale: stale, reportLoop: reportLoop)
  }

  /// Creates the responder of another worker on the same cell.
  init(
    cell: ActiveNodeCell, clock: ManualClock, consulHostPort: String? = nil,
    grace: Duration = .zero, stale: Duration = .zero,
    reportLoop: @escaping @Sendable (ActiveNode) -> Void = { _ in }
  ) {
    self.clock = clock
    self.cell = cell
    responder = RedirectResponder(
      cell: cell,
      settings: RedirectSettings(
        version: "1.2.3", sourceURL: "https://example.com/source", consulHostPort: consulHostPort,
        healthGrace: grace, healthStale: stale,
        reportLoop: reportLoop), time: clock.source)
  }

  struct Request {
    var method = Method.get
    var target = "/v1/secret"
    var version = HTTPVersion.http11
    var keepsAlive = true
    var mayHold = false
    var isDraining = false
    var host = "redirector.example.com"
    /// Further field lines, each with its CRLF.
    var fields = ""
  }

  func send(_ request: Request = Request()) -> (outcome: ResponderOutcome, text: String) {
    let line = "\("\(request.method)".uppercased()) \(request.target) HTTP/1.1"
    let bytes = Array("\(line)\r\nHost: \(request.host)\r\n\(request.fields)\r\n".utf8)
    var parser = RequestParser()
    guard case .complete(let head) = parser.parse(bytes.span) else {
      Issue.record("not a request: \(request)")
      return (.hold, "")
    }
    let end = head.target.encodedCount
    let context = ResponseContext(
      keepsAlive: request.keepsAlive, version: request.version, isHead: request.method == .head,
      date: HTTPDate("Sun, 06 Nov 1994 08:49:37 GMT"), mayHold: request.mayHold,
      isDraining: request.isDraining)
    var outcome = ResponderOutcome.hold
    let output = [UInt8](capacity: responder.responseBytesMax + end) { span in
      outcome = responder.respond(to: head, bytes: bytes.span, context: context, into: &span)
    }
    return (outcome, String(decoding: output, as: UTF8.self))
  }
}

extension ResponderOutcome {
  /// The status of the response; nil while the request is held.
  var status: Int? {
    switch self {
    case .responded(let status, _, _), .rejected(let status, _): status
    case .hold: nil
    }
  }
}

func node(_ host: String, port: UInt16 = 8200, scheme: RedirectTarget.Scheme = .https) throws
  -> ActiveNode
{
  ActiveNode(
    target: try #require(RedirectTarget(scheme: scheme, host: host, port: port)), name: host)
}
