import HTTP1
import ProxyProtocol
import TLS
import Telemetry

/// The counters of one worker. `/metrics` shows the sums over all workers.
final class FrontendCounts: Sendable {
  enum Event: CaseIterable {
    /// A connection came from an address that may not send a PROXY header.
    case refusedProxySource
    /// A request began to wait for an active node.
    case hold
    case internalError
  }

  enum Gauge: CaseIterable {
    case connections, idleConnections, heldRequests
    /// TLS handshakes that are queued, or started and not finished.
    case handshakes
  }

  let events = Counters<Event>()
  let gauges = Counters<Gauge>()
  let accepted = Counters<Listener.Name>()
  let closed = Counters<CloseReason>()
  let proxyHeaders = Counters<ProxyHeaderKind>()
  let proxyErrors = Counters<ProxyHeaderError>()
  let handshakes = Counters<HandshakeKind>()
  let keyExchanges = Counters<TLSGroup>()
  /// How long ClientHellos were queued.
  let handshakeWaits = DurationHistogram()
  let handshakeDurations = DurationHistogram()
  let requestDurations = DurationHistogram()
  let holdDurations = DurationHistogram()
  let iterationDurations = DurationHistogram()
  let handshakeFailures = Counters<TLSFailure.Reason>()
  let badRequests = Counters<RequestError>()
  /// Responses with 307. They have their own counter because they are by far the most frequent.
  let redirects = Counters<MethodLabel>()
  let responses: [Int: Counters<MethodLabel>]
  /// Responses with a status that `statuses` does not list.
  let otherResponses = Counters<MethodLabel>()

  private static let statuses = [
    200, 400, 403, 404, 405, 408, 409, 414, 417, 421, 429, 431, 500, 501, 503, 505, 508,
  ]

  init() {
    responses = Dictionary(uniqueKeysWithValues: Self.statuses.map { ($0, Counters()) })
  }

  /// How many handshakes were lost to overload: evicted, timed out in the queue, or given up by
  /// their clients.
  var shedHandshakes: UInt64 { closed[.overload] + closed[.abandonedHandshake] }

  @inline(__always)
  func countResponse(status: Int, method: MethodLabel) {
    if status == 307 { return redirects.add(method) }
    (responses[status] ?? otherResponses).add(method)
  }
}

/// The methods that metrics distinguish: those of HTTP, Vault's LIST, and OpenBao's SCAN.
enum MethodLabel: String, CaseIterable {
  case get, head, post, put, patch, delete, options, list, scan, trace, connect, other

  init(_ method: Method) {
    self =
      switch method {
      case .get: .get
      case .head: .head
      case .post: .post
      case .put: .put
      case .patch: .patch
      case .delete: .delete
      case .options: .options
      case .trace: .trace
      case .connect: .connect
      case .other: .other
      }
  }

  init(_ head: RequestHead, _ bytes: Span<UInt8>) {
    self.init(head.method)
    guard case .other = self else { return }
    if bytes.matches(head.methodRange, "LIST") { self = .list }
    if bytes.matches(head.methodRange, "SCAN") { self = .scan }
  }

  var token: String { self == .other ? rawValue : rawValue.uppercased() }
}

enum HandshakeKind: CaseIterable {
  case fullTLS12, resumedTLS12, fullTLS13, resumedTLS13

  init(_ version: TLSVersion, isResumed: Bool) {
    switch version {
    case .tls12: self = isResumed ? .resumedTLS12 : .fullTLS12
    case .tls13: self = isResumed ? .resumedTLS13 : .fullTLS13
    }
  }

  var labels: [(name: String, value: String)] {
    let (version, isResumed): (TLSVersion, Bool) =
      switch self {
      case .fullTLS12: (.tls12, false)
      case .resumedTLS12: (.tls12, true)
      case .fullTLS13: (.tls13, false)
      case .resumedTLS13: (.tls13, true)
      }
    return [("version", version.label), ("resumed", "\(isResumed)")]
  }
}

enum ProxyHeaderKind: CaseIterable {
  case v1Proxy, v1Unknown, v2Proxy, v2Local, v2Unspecified

  init(_ header: ProxyHeader) {
    switch (header.version, header.command) {
    case (.v1, .proxy): self = .v1Proxy
    case (.v1, _): self = .v1Unknown
    case (.v2, .proxy): self = .v2Proxy
    case (.v2, .local): self = .v2Local
    case (.v2, .unknown): self = .v2Unspecified
    }
  }

  var labels: [(name: String, value: String)] {
    let (version, command) =
      switch self {
      case .v1Proxy: ("1", "proxy")
      case .v1Unknown: ("1", "unknown")
      case .v2Proxy: ("2", "proxy")
      case .v2Local: ("2", "local")
      case .v2Unspecified: ("2", "unknown")
      }
    return [("version", version), ("command", command), ("result", "accepted")]
  }
}
