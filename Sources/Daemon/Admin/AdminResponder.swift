import Configuration
import Frontend
import HTTP1
import Redirect
import Serving
import Status
import Sys
import TLS
import Telemetry

/// Serves the admin and health listeners. Both have `/vault-redirector-health`. Only the admin
/// listener has the status page and its JSON, `/livez`, `/readyz`, metrics, and the drain and pause
/// commands.
final class AdminResponder: PeerAwareResponder {
  struct Sources {
    let metrics: MetricsRegistry
    let processHealth: Published<ProcessHealth>
    let lifecycle: Lifecycle
    let pauses: PauseControl
    let tlsStatus: Published<TLSStatus>
    let unsafeRedirects: UnsafeRedirectReporter
    let setup: StatusReport.Setup
  }

  var peer: SocketAddress?
  private let sources: Sources?
  private let address: SocketAddress
  private let health: RedirectResponder
  private let server = Array("vault-redirector/\(Version.number)".utf8)

  /// - Parameters:
  ///   - sources: nil for the health listener, which may be public.
  ///   - address: the listener's address. Only a loopback listener accepts drain requests.
  ///   - health: serves requests for the health path, and no others.
  init(_ sources: Sources?, at address: SocketAddress, health: RedirectResponder) {
    self.sources = sources
    self.address = address
    self.health = health
    // 128 KiB is three times the size of the metrics: about 400 samples of 100 bytes.
    responseBytesMax = sources == nil ? health.responseBytesMax : 128 << 10
  }

  let responseBytesMax: Int

  /// Leaves 1 KiB for the response head.
  private var bodyBytesMax: Int { responseBytesMax - 1024 }

  func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome {
    // The health check gets the same response as on the public port.
    if health.isHealthPath(head.target, in: bytes) {
      return health.respond(to: head, bytes: bytes, context: context, into: &output)
    }
    let response =
      sources.map { self.response(head, bytes, from: $0, context) }
      ?? .error(404, "only /vault-redirector-health is served here")
    let server = self.server
    return output.append(response, server: server.span, context: context)
  }

  private func response(
    _ head: RequestHead, _ bytes: Span<UInt8>, from sources: Sources, _ context: ResponseContext
  ) -> Response {
    if let host = head.host, isDNSRebinding(host: text(bytes, host).lowercased()) {
      return .error(421, "Host must be localhost or an IP address, to prevent DNS rebinding")
    }
    let path = text(bytes, head.target.path)
    switch path {
    case "/drain", "/undrain":
      if let refusal = refusal(ofCommand: head, bytes) { return refusal }
      return setDraining(path == "/drain", sources.lifecycle)
    case "/pause":
      if let refusal = refusal(ofCommand: head, bytes) { return refusal }
      return pause(sources.pauses)
    case "/", "/status", "/livez", "/readyz", "/metrics":
      guard head.method == .get || head.method == .head else {
        return .error(405, "only GET and HEAD are allowed", fields: Self.allow)
      }
    default:
      return .error(404, "not found; the page at / lists the endpoints")
    }
    let readiness = health.readiness(context)
    switch path {
    case "/metrics":
      let format = MetricsFormat(accept: accept(head, bytes))
      return metrics(sources.metrics.render(as: format), format)
    case "/livez":
      let isAlive = sources.processHealth.load().isAlive(at: readiness.now.monotonic)
      return probe(isAlive, isAlive ? "workers and discovery run" : "a thread is stuck")
    case "/readyz":
      return probe(readiness.isReady, readiness.text)
    default:
      let report = StatusReport(
        sources.setup, readiness, sources.processHealth.load(),
        expiring: sources.tlsStatus.load().expiring,
        unsafeRedirects: sources.unsafeRedirects.tallies)
      if path == "/status" {
        return Response(status: 200, body: report.json(bytesMax: bodyBytesMax))
      }
      return Response(
        status: 200, contentType: "text/html; charset=utf-8", fields: StatusReport.pageFields,
        body: report.page(bytesMax: bodyBytesMax))
    }
  }

  /// Whether a request to a loopback listener has a `Host` other than `localhost` or an IP address.
  /// A web page can point its own DNS name at a loopback address, and the browser would then let
  /// the page read the response.
  private func isDNSRebinding(host: String) -> Bool {
    guard address.isLoopback, address.family != .unix else { return false }
    // Remove the port. An IPv6 address has colons of its own, so cut after its bracket.
    let name = host.firstIndex(of: "]").map { host[...$0] } ?? host.prefix { $0 != ":" }
    // An empty name is safe, because no browser sends one.
    return !name.isEmpty && name != "localhost" && SocketAddress(numeric: name, port: 0) == nil
  }

  /// The `Accept` header. Repeated fields form one list (RFC 9110 §5.3).
  private func accept(_ head: RequestHead, _ bytes: Span<UInt8>) -> String {
    var values: [Range<Int>] = []
    while let next = head.field("accept", in: bytes, after: values.last) { values.append(next) }
    return values.map { text(bytes, $0) }.joined(separator: ",")
  }

  /// The first 512 bytes of `range`, as a string. The limit saves time, and no relevant path, host
  /// or `Accept` is longer.
  private func text(_ bytes: Span<UInt8>, _ range: Range<Int>) -> String {
    String(decoding: range.prefix(512).map { bytes[$0] }, as: UTF8.self)
  }

  /// The error response to a drain or pause request; nil if the request may proceed.
  private func refusal(ofCommand head: RequestHead, _ bytes: Span<UInt8>) -> Response? {
    guard head.method == .post else {
      return .error(405, "only POST is allowed", fields: "Allow: POST\r\n")
    }
    // Browsers add `Origin` to a web page's POST (Fetch, §3.2). No web page may drain or pause.
    guard head.field("origin", in: bytes) == nil else {
      return .error(403, "requests with an Origin header are forbidden")
    }
    return nil
  }

  private func setDraining(_ isOn: Bool, _ lifecycle: Lifecycle) -> Response {
    guard address.isLoopback else {
      return .error(403, "--admin must be a loopback address for this")
    }
    let isApplied = lifecycle.setDraining(isOn, now: .now())
    guard isApplied else {
      return .error(409, "the process is shutting down: the drain cannot be cancelled")
    }
    return Self.done
  }

  private func pause(_ pauses: PauseControl) -> Response {
    guard let peer, address.isLoopback || pauses.isActiveNode(peer) else {
      return .error(403, "only the active node may pause, unless --admin is a loopback address")
    }
    let result = pauses.start(by: peer)
    return switch result {
    case .started, .alreadyPaused: pauses.holdsClients ? Self.done : Self.nobodyIsHeld
    case .noActiveNode: .error(409, "no node is active, so there is nothing to pause")
    case .tooSoon: .error(429, "the last pause has only just ended", fields: "Retry-After: 5\r\n")
    }
  }

  /// The response to `/livez` or `/readyz`. Machines read only the status; the text is for people.
  private func probe(_ isOK: Bool, _ text: String) -> Response {
    Response(
      status: isOK ? 200 : 503, contentType: "text/plain; charset=utf-8",
      fields: isOK ? "" : "Retry-After: 1\r\n", body: Array("\(text)\n".utf8))
  }

  private func metrics(_ text: [UInt8], _ format: MetricsFormat) -> Response {
    guard text.count <= bodyBytesMax else {
      return .error(500, "there are more metrics than fit into a response")
    }
    return Response(status: 200, contentType: format.contentType, body: text)
  }

  func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) {
    let server = self.server
    let error = Response.error(status, message, fields: status == 405 ? Self.allow : "")
    output.append(error, server: server.span, context: context)
  }

  private static let done = Response(status: 200, body: Array("{}\n".utf8))
  /// The response to a pause with `--hold 0`. `vault-redirector-pause` reads the key `holds`, and
  /// the warning is for people.
  private static let nobodyIsHeld = Response(
    status: 200,
    body: Array((#"{"holds":false,"warnings":["nobody is held: --hold is 0"]}"# + "\n").utf8))
  private static let allow: StaticString = "Allow: GET, HEAD\r\n"
}
