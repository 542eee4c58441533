import HTTP1
import ProxyProtocol
import Serving
import TLS
import Telemetry

extension Counters where Label: CaseIterable {
  var total: UInt64 { Label.allCases.reduce(0) { $0 + self[$1] } }
}

extension [FrontendCounts] {
  func add(to traffic: inout Traffic) {
    for counts in self {
      traffic.connections += Int(counts.gauges[.connections])
      traffic.heldRequests += Int(counts.gauges[.heldRequests])
      traffic.redirects += counts.redirects.total
      traffic.requests += counts.redirects.total + counts.otherResponses.total
      for responses in counts.responses.values { traffic.requests += responses.total }
      traffic.loops += counts.responses[508]?.total ?? 0
      traffic.handshakes += counts.handshakes.total
      traffic.shed += counts.shedHandshakes
    }
  }

  func openConnections(of listener: Listener.Name) -> [MetricSample] {
    // The workers update the gauges during this read, so the states might not add up to the total.
    // To prevent that, cap each state's count at what is left of the total.
    var rest = map(\.gauges).sum(.connections)
    let states: [(String, FrontendCounts.Gauge?)] = [
      ("handshake", .handshakes), ("idle", .idleConnections), ("held", .heldRequests),
      ("active", nil),
    ]
    return states.map { state, gauge in
      var count = rest
      if let gauge { count = Swift.min(rest, map(\.gauges).sum(gauge)) }
      rest -= count
      return MetricSample(count, [("listener", listener.rawValue), ("state", state)])
    }
  }

  /// - Parameter listeners: the names that are in use.
  func families(listeners: [Listener.Name], log: LogWriter) -> [MetricFamily] {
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
        help: "Duration of event loop iterations; new events wait that long.",
        map(\.iterationDurations)),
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

  private func sample(_ event: FrontendCounts.Event) -> MetricSample {
    MetricSample(map(\.events).sum(event))
  }

  private func sample(_ gauge: FrontendCounts.Gauge) -> MetricSample {
    MetricSample(map(\.gauges).sum(gauge))
  }

  private func connectionFamilies(_ listeners: [Listener.Name]) -> [MetricFamily] {
    let closed = map(\.closed)
    return [
      MetricFamily(
        "connections_accepted_total", .counter, help: "Connections accepted.",
        listeners.map { name in
          MetricSample(map(\.accepted).sum(name), [("listener", name.rawValue)])
        }),
      .connectionsRejected(map(\.events).sum(.refusedProxySource), reason: "proxy_source"),
      .connectionsRejected(closed.sum(.addressLimit), reason: "address_limit"),
      MetricFamily(
        "connections_closed_total", .counter, help: "Connections closed, by reason.",
        closed.samples { [("reason", $0.rawValue)] }),
    ]
  }

  private var requestFamilies: [MetricFamily] {
    [
      MetricFamily(
        "http_requests_total", .counter, help: "Responses, by status code and method.",
        responseSamples),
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
        help: "For each response, the duration of the event loop iteration that wrote it.",
        map(\.requestDurations)),
    ]
  }

  /// One sample for each status and method that has occurred. The samples that alerts watch are
  /// included even at zero.
  private var responseSamples: [MetricSample] {
    let statuses = (first?.responses.keys.sorted() ?? []).map { status in
      ("\(status)", compactMap { $0.responses[status] })
    }
    let all = [("307", map(\.redirects))] + statuses + [("other", map(\.otherResponses))]
    return all.flatMap { code, counts in
      counts.samples { [("code", code), ("method", $0.token)] }.filter { sample in
        // Export these series even at zero, because Prometheus would otherwise miss their first
        // increase.
        let isGET = sample.labels.last?.value == MethodLabel.get.token
        let startsAtZero = code == "503" || (isGET && ["307", "508"].contains(code))
        return sample.value > 0 || startsAtZero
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
        help: "TLS handshakes that are queued, or wait for the client.",
        [sample(.handshakes)]),
      MetricFamily(
        "tls_handshake_wait_seconds",
        help: "Time that a ClientHello spent in the handshake queue.",
        map(\.handshakeWaits)),
      MetricFamily(
        "tls_handshake_duration_seconds",
        help: "From accepting a connection, or its PROXY header, to the end of its TLS handshake.",
        map(\.handshakeDurations)),
      MetricFamily(
        "tls_handshakes_shed_total", .counter,
        help: "TLS handshakes lost to overload: evicted, timed out in the queue, or abandoned.",
        [
          MetricSample(map(\.closed).sum(.overload), [("reason", "overload")]),
          MetricSample(map(\.closed).sum(.abandonedHandshake), [("reason", "client_left")]),
        ]),
      MetricFamily(
        "tls_handshake_failures_total", .counter, help: "TLS handshakes that failed, by reason.",
        map(\.handshakeFailures).samples { [("reason", $0.rawValue)] }),
    ]
  }
}
