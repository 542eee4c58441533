import HTTP1
import ProxyProtocol
import TLS
import Telemetry

/// The counters of one worker. `/metrics` shows the sums over all workers.
final class FrontendCounts: Sendable {
  /// Events that are counted without a further label.
  enum Event: CaseIterable {
    /// A connection arrived when the limit of connections was reached.
    case limitReached
    case acceptPause
    /// accept(2) failed because descriptors or memory ran out.
    case acceptScarcity
    /// A connection came from an address that may not send a PROXY header.
    case refusedProxySource
    /// A request began to wait for an active node.
    case hold
    case internalError
  }

  /// Numbers that rise and fall.
  enum Level: CaseIterable {
    case connections, idleConnections, heldRequests
    /// TLS handshakes that wait for their turn, or are begun and not finished.
    case handshakes
  }

  let events = Counters<Event>()
  let levels = Counters<Level>()
  let accepted = Counters<Listener.Name>()
  let closed = Counters<CloseReason>()
  let proxyHeaders = Counters<ProxyHeaderKind>()
  let proxyErrors = Counters<ProxyHeaderError>()
  let handshakes = Counters<HandshakeKind>()
  let keyExchanges = Counters<TLSGroup>()
  /// How long TLS handshakes waited for their turn.
  let handshakeWaits = DurationHistogram()
  let handshakeDurations = DurationHistogram()
  let requestDurations = DurationHistogram()
  let holdDurations = DurationHistogram()
  let turnDurations = DurationHistogram()
  let handshakeFailures = Counters<TLSFailure.Reason>()
  let badRequests = Counters<RequestError>()
  /// Answers with 307. They have their own counter because they are by far the most frequent.
  let redirects = Counters<MethodLabel>()
  /// All other answers, by status.
  let answers: [Int: Counters<MethodLabel>]
  /// Answers with a status that `statuses` does not list.
  let otherAnswers = Counters<MethodLabel>()

  private static let statuses = [
    200, 400, 403, 404, 405, 408, 409, 414, 417, 421, 431, 500, 501, 503, 505, 508,
  ]

  init() {
    answers = Dictionary(uniqueKeysWithValues: Self.statuses.map { ($0, Counters()) })
  }

  @inline(__always)
  func countAnswer(status: Int, method: MethodLabel) {
    if status == 307 { return redirects.add(method) }
    (answers[status] ?? otherAnswers).add(method)
  }
}

extension Counters where Label: CaseIterable {
  var total: UInt64 { Label.allCases.reduce(0) { $0 + self[$1] } }
}

extension [FrontendCounts] {
  /// The sums that a person is shown.
  var traffic: Traffic {
    var traffic = Traffic()
    for counts in self {
      traffic.connections += Int(counts.levels[.connections])
      traffic.heldRequests += Int(counts.levels[.heldRequests])
      traffic.redirects += counts.redirects.total
      traffic.requests += counts.answers.values.reduce(
        counts.redirects.total + counts.otherAnswers.total
      ) { $0 + $1.total }
      traffic.loops += counts.answers[508]?.total ?? 0
      traffic.handshakes += counts.handshakes.total
      traffic.shed += counts.closed[.overload] + counts.closed[.abandonedHandshake]
    }
    return traffic
  }

  /// The open connections of a listener's workers, by state.
  func openConnections(of listener: Listener.Name) -> [MetricSample] {
    // The workers go on meanwhile, and yet the parts must add up to the whole.
    var rest = map(\.levels).sum(.connections)
    let states: [(String, FrontendCounts.Level?)] = [
      ("handshake", .handshakes), ("idle", .idleConnections), ("held", .heldRequests),
      ("active", nil),
    ]
    return states.map { state, level in
      let count = level.map { Swift.min(rest, map(\.levels).sum($0)) } ?? rest
      rest -= count
      return MetricSample(count, [("listener", listener.rawValue), ("state", state)])
    }
  }

  /// All metric families, summed over the workers.
  ///
  /// - Parameter listeners: the names that are in use.
  func families(listeners: Set<Listener.Name>, log: LogWriter) -> [MetricFamily] {
    connectionFamilies(listeners) + requestFamilies + handshakeFamilies + [
      MetricFamily(
        "proxy_protocol_headers_total", .counter,
        help: "PROXY headers, by version, command and result.",
        map(\.proxyHeaders).samples(\.labels)
          + map(\.proxyErrors).samples {
            [("version", ""), ("command", ""), ("result", $0.rawValue)]
          }),
      MetricFamily(
        "event_loop_lag_seconds",
        help: "Duration of the turns of event loops: what arrives meanwhile has to wait.",
        map(\.turnDurations)),
      MetricFamily(
        "internal_errors_total", .counter,
        help: "Connections closed because of a bug in this program; the log names each bug.",
        [sample(.internalError)]),
      MetricFamily(
        "log_messages_dropped_total", .counter,
        help: "Log lines dropped because standard error did not take them.",
        [MetricSample(Double(log.droppedLines))]),
    ]
  }

  private func sample(
    _ event: FrontendCounts.Event, _ labels: [(name: String, value: String)] = []
  ) -> MetricSample {
    MetricSample(map(\.events).sum(event), labels)
  }

  private func sample(_ level: FrontendCounts.Level) -> MetricSample {
    MetricSample(map(\.levels).sum(level))
  }

  private func connectionFamilies(_ listeners: Set<Listener.Name>) -> [MetricFamily] {
    let closed = map(\.closed)
    return [
      MetricFamily(
        "connections_accepted_total", .counter, help: "Connections accepted.",
        Listener.Name.allCases.filter(listeners.contains).map { name in
          MetricSample(map(\.accepted).sum(name), [("listener", name.rawValue)])
        }),
      MetricFamily(
        "connections_rejected_total", .counter,
        help: "Connections refused, by reason; for the limit, how often none could be accepted.",
        [
          sample(.limitReached, [("reason", "limit")]),
          sample(.refusedProxySource, [("reason", "proxy_source")]),
          MetricSample(closed.sum(.addressLimit), [("reason", "address_limit")]),
        ]),
      MetricFamily(
        "connections_closed_total", .counter, help: "Connections closed, by reason.",
        closed.samples { [("reason", $0.rawValue)] }),
      MetricFamily(
        "accept_pauses_total", .counter,
        help: "Times that a worker stopped accepting for a while, for lack of room.",
        [sample(.acceptPause)]),
      MetricFamily(
        "accept_errors_total", .counter,
        help: "Times that accept(2) failed because descriptors or memory ran out.",
        [sample(.acceptScarcity)]),
    ]
  }

  private var requestFamilies: [MetricFamily] {
    [
      MetricFamily(
        "http_requests_total", .counter, help: "Requests answered, by status code and method.",
        answerSamples),
      MetricFamily(
        "http_bad_requests_total", .counter,
        help: "Requests refused: malformed, too large or not supported.",
        map(\.badRequests).samples { [("reason", $0.rawValue)] }),
      MetricFamily(
        "http_requests_held", .gauge, help: "Requests that are waiting for an active node.",
        [sample(.heldRequests)]),
      MetricFamily(
        "http_requests_held_total", .counter,
        help: "Requests that had to wait for an active node.", [sample(.hold)]),
      MetricFamily(
        "http_hold_duration_seconds", help: "How long requests waited for an active node.",
        map(\.holdDurations)),
      MetricFamily(
        "http_request_duration_seconds",
        help: "For each answer, how long the turn of the event loop took that wrote it.",
        map(\.requestDurations)),
    ]
  }

  /// Samples above 0, and in any case GETs that alerts look at: a rate needs a 0 before the first.
  private var answerSamples: [MetricSample] {
    let statuses = (first?.answers.keys.sorted() ?? []).map { status in
      ("\(status)", compactMap { $0.answers[status] })
    }
    let all = [("307", map(\.redirects))] + statuses + [("other", map(\.otherAnswers))]
    return all.flatMap { code, counts in
      counts.samples { [("code", code), ("method", $0.token)] }.filter { sample in
        sample.value > 0
          || (code == "307" || code == "508") && sample.labels.last?.value == MethodLabel.get.token
      }
    }
  }

  private var handshakeFamilies: [MetricFamily] {
    [
      MetricFamily(
        "tls_handshakes_total", .counter, help: "TLS handshakes completed.",
        map(\.handshakes).samples(\.labels)),
      MetricFamily(
        "tls_key_exchanges_total", .counter,
        help: "Key exchanges of completed TLS handshakes, by group.",
        map(\.keyExchanges).samples { [("group", $0.rawValue)] }),
      MetricFamily(
        "tls_handshakes_in_progress", .gauge,
        help: "TLS handshakes that wait for their turn, or for the client to finish them.",
        [sample(.handshakes)]),
      MetricFamily(
        "tls_handshake_wait_seconds",
        help: "From when the worker saw a client's first TLS message until it had time for it.",
        map(\.handshakeWaits)),
      MetricFamily(
        "tls_handshake_duration_seconds",
        help: "From accepting a connection, or its PROXY header, to the end of its TLS handshake.",
        map(\.handshakeDurations)),
      MetricFamily(
        "tls_handshakes_shed_total", .counter,
        help: "Connections that too many others have kept from finishing their TLS handshake.",
        [
          MetricSample(map(\.closed).sum(.overload), [("reason", "overload")]),
          MetricSample(
            map(\.closed).sum(.abandonedHandshake), [("reason", "client_left")]),
        ]),
      MetricFamily(
        "tls_handshake_failures_total", .counter, help: "TLS handshakes that failed, by reason.",
        map(\.handshakeFailures).samples { [("reason", $0.rawValue)] }),
    ]
  }
}

/// The methods that metrics tell apart: those of HTTP, Vault's LIST, and OpenBao's SCAN.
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

  /// - Parameter bytes: begin with the head.
  init(_ head: RequestHead, _ bytes: Span<UInt8>) {
    self.init(head.method)
    guard case .other = self else { return }
    if bytes.matches(head.methodRange, "LIST") { self = .list }
    if bytes.matches(head.methodRange, "SCAN") { self = .scan }
  }

  var token: String { self == .other ? rawValue : rawValue.uppercased() }
}

/// Completed handshakes, by TLS version and whether the session was resumed.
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

/// Accepted PROXY headers, by version and command.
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
