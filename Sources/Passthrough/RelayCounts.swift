import Serving
import Sys
import Telemetry

/// Why a relayed connection was closed. The raw value is in metrics and the log.
enum RelayEnd: String, CaseIterable, Sendable {
  /// Both sides have closed in order.
  case completed
  /// The client disconnected before it sent anything, as in a TCP health check.
  case noData = "no_data"
  case clientReset = "client_reset"
  case nodeReset = "node_reset"
  /// The node closed the connection without having sent a byte.
  case nodeClosed = "node_closed"
  case handshakeTimeout = "handshake_timeout"
  /// Idle, and a new connection needed its slot.
  case evicted
  /// The node's address seems to lead back to this port.
  case loop
  case idleTimeout = "idle_timeout"
  /// `--hold` has expired without an active node.
  case noActiveNode = "no_active_node"
  /// `--hold` has expired, and the active node has accepted no connection.
  case connectFailed = "connect_failed"
  /// The client hung up while it waited for a node.
  case abandonedHold = "abandoned_hold"
  /// The client could not be held, because `--hold-max` was reached.
  case holdLimit = "hold_limit"
  case addressLimit = "address_limit"
  case proxyHeader = "proxy_header"
  /// Closed, because its node is no longer the active one.
  case nodeChanged = "node_changed"
  /// Closed by a stop while it was quiet.
  case shutdown
  case shutdownTimeout = "shutdown_timeout"
  case internalError = "internal_error"

  /// The outcome of a connection that ends like this before the node has responded.
  var outcome: Outcome? {
    switch self {
    case .nodeReset, .nodeClosed: .nodeClosed
    case .connectFailed, .loop: .nodeUnreachable
    case .addressLimit: .addressLimit
    default: nil
    }
  }
}

/// The counters of one loop. That loop writes them, and any thread may read them.
final class RelayCounts: Sendable {
  enum Event: CaseIterable { case accepted, held, connectFailed, bytesToNode, bytesToClient }
  enum State: String, CaseIterable { case connecting, held, relaying }

  let events = Counters<Event>()
  let open = Counters<State>()
  let closed = Counters<RelayEnd>()
}

extension [RelayCounts] {
  var families: [MetricFamily] {
    let events = map(\.events)
    func counter(_ name: String, _ event: RelayCounts.Event, _ help: String) -> MetricFamily {
      MetricFamily(name, .counter, help: help, [MetricSample(events.sum(event))])
    }
    return [
      counter("passthrough_connections_total", .accepted, "Accepted passthrough connections."),
      counter("passthrough_holds_total", .held, "Connections that had to wait for an active node."),
      counter("passthrough_connect_failures_total", .connectFailed, "Failed connects to the node."),
      MetricFamily(
        "passthrough_connections_active", .gauge, help: "Passthrough connections open now.",
        map(\.open).samples { [("state", $0.rawValue)] }),
      MetricFamily(
        "passthrough_connections_closed_total", .counter, help: "Closed passthrough connections.",
        map(\.closed).samples { [("reason", $0.rawValue)] }),
      MetricFamily(
        "passthrough_bytes_total", .counter, help: "Relayed bytes.",
        [
          MetricSample(events.sum(.bytesToNode), [("direction", "to_node")]),
          MetricSample(events.sum(.bytesToClient), [("direction", "to_client")]),
        ]),
    ]
  }

  func traffic(limit: Int) -> Traffic.Passthrough {
    let open = map(\.open)
    let closed = map(\.closed)
    return Traffic.Passthrough(
      connections: Int(RelayCounts.State.allCases.map(open.sum).reduce(0, +)),
      held: Int(open.sum(.held)), limit: limit, accepted: UInt64(map(\.events).sum(.accepted)),
      unserved: UInt64(
        [.noActiveNode, .connectFailed, .holdLimit, .loop].map(closed.sum).reduce(0, +)))
  }
}
