package import HTTP1
package import Sys

/// Answers every request with 307 to the active node, from the published state alone.
///
/// A request costs one atomic load, a few comparisons and six copies: everything that depends on
/// the node is rendered when the node changes. Each worker has its own instance.
package final class RedirectResponder: Responder {
  private let cell: ActiveNodeCell
  private let latest: Latest<ActiveNode?>
  private let settings: RedirectSettings
  private let time: TimeSource
  private let server: [UInt8]

  // The following properties depend on `node`.
  private var node: ActiveNode?
  /// Whether `node` is set. Reading `node` itself for each request would cost a reference count.
  private var hasNode = false
  private var host = ""
  /// The bytes between the value of `Date` and the request's target in `Location`.
  private let redirectHead = RenderedText()
  /// The same with the scheme `ws` or `wss`: WebSocket libraries follow no other.
  private let webSocketHead = RenderedText()
  /// Matches the `Host` of a request that was redirected back to us.
  private let loopHost = HostMatch()
  private var hasReportedLoop = false

  /// - Parameter time: the clock for the health document.
  package init(cell: ActiveNodeCell, settings: RedirectSettings, time: TimeSource) {
    self.cell = cell
    latest = Latest(of: cell.node)
    self.settings = settings
    self.time = time
    server = Array("vault-redirector/\(settings.version)".utf8)
    adoptNode()
  }

  /// Answers health, or redirects: 307; 421 for an `UnsafeRedirect`; 508 for a loop; 503, or a hold,
  /// while no node is active.
  package func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome {
    if latest.refresh() { adoptNode() }
    if isHealthPath(head.target, in: bytes) {
      return answer(health(head.method, context), context, &output)
    }
    if let hazard = UnsafeRedirect(head, bytes), !settings.allowsUnsafeRedirects {
      _ = answer(.error(421, hazard.message), context, &output)
      return .rejected(status: 421, reason: hazard.rawValue)
    }
    guard hasNode else {
      return context.mayHold ? .hold : answer(Self.noActiveNode, context, &output)
    }
    if let host = head.host, loopHost.matches(bytes.extracting(host)) {
      reportLoop()
      return answer(Self.loop, context, &output)
    }
    output.append("HTTP/1.1 307 Temporary Redirect\r\nDate: ")
    output.append(context.date)
    if head.isWebSocket {
      webSocketHead.withBytes { output.append(contentsOf: $0) }
    } else {
      redirectHead.withBytes { output.append(contentsOf: $0) }
    }
    output.append(head.target, in: bytes)
    output.append("\r\n")
    output.appendEndOfHead(context)
    return .answered(status: 307, locationHost: host)
  }

  /// Answers a refused request in the form of Vault's errors.
  package func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) {
    // All methods that Vault understands are redirected, with LIST and OpenBao's SCAN.
    let allowed: StaticString =
      "Allow: GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS, LIST, SCAN\r\n"
    let error = Answer.error(status, message, fields: status == 405 ? allowed : "")
    _ = answer(error, context, &output)
  }

  /// Renders everything that depends on the node.
  private func adoptNode() {
    node = latest.value
    hasNode = node != nil
    host = node?.target.host ?? ""
    loopHost.adopt(node?.target)
    hasReportedLoop = false
    guard let target = node?.target else { return }
    let fields =
      "\r\nServer: vault-redirector/\(settings.version)\r\nCache-Control: no-store\r\n"
      + "Content-Length: 0\r\nLocation: "
    redirectHead.render(fields + target.origin)
    webSocketHead.render(fields + (target.scheme == .https ? "wss://" : "ws://") + target.authority)
  }

  /// Whether a request asks for the health of this program, which is answered whether or not a node
  /// is active.
  @inline(__always)
  package func isHealthPath(_ target: RequestTarget, in bytes: Span<UInt8>) -> Bool {
    bytes.matches(target.path, "/vault-redirector-health")
  }

  private func health(_ method: Method, _ context: ResponseContext) -> Answer {
    guard method == .get || method == .head else { return Self.methodNotAllowed }
    return .health(readiness(context), settings: settings)
  }

  /// Whether health is 200 now, and why.
  package func readiness(_ context: ResponseContext) -> Readiness {
    Readiness(
      cell.load(), settings: settings, now: time.now(), isLeaving: context.isLeaving)
  }

  private func reportLoop() {
    guard !hasReportedLoop, let node else { return }
    hasReportedLoop = true
    settings.reportLoop(node)
  }

  private func answer(
    _ answer: Answer, _ context: ResponseContext, _ output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome {
    let server = self.server
    return output.append(answer, server: server.span, context: context)
  }

  private static let noActiveNode = Answer.error(
    503, "no active Vault node is known", fields: "Retry-After: 1\r\n")
  private static let methodNotAllowed = Answer.error(
    405, "use GET or HEAD to read the health of vault-redirector", fields: "Allow: GET, HEAD\r\n")
  private static let loop = Answer.error(
    508, "this address is also the active Vault node's: a redirect would be an endless loop")
}

/// The settings of a responder, fixed at the start.
package struct RedirectSettings: Sendable {
  /// The version in the `Server` field (`vault-redirector/<version>`): at most 64 letters, digits,
  /// `.`, `-`, `+`.
  package var version: String
  /// The URL of the source code, for the health document.
  package var sourceURL: String
  /// Consul's address for the health document; nil without Consul.
  package var consulHostPort: String?
  /// How long health stays good after the active node is lost.
  package var healthGrace: Duration
  /// How long health stays good while the published state is not confirmed; zero: as long as a node
  /// is published.
  package var healthStale: Duration
  /// Redirects an `UnsafeRedirect` like any other request.
  package var allowsUnsafeRedirects: Bool
  /// Called on a worker's thread when a request's `Host` is the active node itself, which is a
  /// redirect loop: once for each published node and responder, so up to once for each worker and
  /// listener.
  package var reportLoop: @Sendable (ActiveNode) -> Void

  /// Each parameter sets the property of its name.
  package init(
    version: String, sourceURL: String, consulHostPort: String?, healthGrace: Duration = .zero,
    healthStale: Duration = .zero, allowsUnsafeRedirects: Bool = false,
    reportLoop: @escaping @Sendable (ActiveNode) -> Void = { _ in }
  ) {
    precondition(version.utf8.count <= 64, "a version longer than 64 bytes")
    self.version = version
    self.sourceURL = sourceURL
    self.consulHostPort = consulHostPort
    self.healthGrace = healthGrace
    self.healthStale = healthStale
    self.allowsUnsafeRedirects = allowsUnsafeRedirects
    self.reportLoop = reportLoop
  }
}

extension Answer {
  /// An error in the same form as Vault's, which its clients can read: `{"errors":["…"]}`.
  ///
  /// - Parameters:
  ///   - message: printable ASCII without `"` and `\`.
  ///   - fields: additional header fields, each with its CRLF.
  package static func error(
    _ status: Int, _ message: StaticString, fields: StaticString = ""
  ) -> Answer {
    Answer(status: status, fields: fields, body: Array("{\"errors\":[\"\(message)\"]}\n".utf8))
  }
}

/// A short text that is written rarely and read often.
///
/// It allocates its memory, so that the bytes are read in place. With an inline array in a class,
/// the compiler copies the whole array to read one byte.
@safe
final class RenderedText {
  static let bytesMax = 768

  // Used by this object alone: allocated here, freed in `deinit`. The first `count` bytes are
  // initialized.
  private let storage = UnsafeMutablePointer<UInt8>.allocate(capacity: bytesMax)
  private(set) var count = 0

  deinit {
    unsafe storage.deallocate()
  }

  /// Replaces the text; at most `bytesMax` bytes of UTF-8.
  func render(_ text: String) {
    precondition(text.utf8.count <= Self.bytesMax, "a rendered text outgrew its room")
    count = 0
    for byte in text.utf8 {
      // The precondition keeps `count` below `bytesMax`.
      unsafe (storage + count).initialize(to: byte)
      count += 1
    }
  }

  @inline(__always)
  func withBytes<Result>(_ body: (Span<UInt8>) -> Result) -> Result {
    // The bytes do not change while `body` reads them: only one thread has this object, and `body`
    // cannot reach it.
    let bytes = unsafe UnsafeBufferPointer(start: storage, count: count)
    return body(unsafe Span(_unsafeElements: bytes))
  }
}

/// Tells whether a request's `Host` is the redirect target itself (RFC 9110 §7.2). If so, a
/// redirect would lead back here.
final class HostMatch {
  /// `host:port` in lower case; empty if nothing matches.
  private let authority = RenderedText()
  /// The length of `authority` without the port, which URLs leave out if it is the scheme's
  /// default.
  private var shortCount = 0

  /// Nil matches nothing.
  func adopt(_ target: RedirectTarget?) {
    authority.render(target?.authority.lowercased() ?? "")
    shortCount = authority.count
    guard let target, target.port == (target.scheme == .https ? 443 : 80) else { return }
    shortCount -= ":\(target.port)".utf8.count
  }

  @inline(__always)
  func matches(_ host: Span<UInt8>) -> Bool {
    guard host.count == authority.count || host.count == shortCount, !host.isEmpty else {
      return false
    }
    return authority.withBytes { authority in
      for index in host.indices {
        let byte = host[index]
        let isUpper = byte >= UInt8(ascii: "A") && byte <= UInt8(ascii: "Z")
        if authority[index] != (isUpper ? byte | 0x20 : byte) { return false }
      }
      return true
    }
  }
}
