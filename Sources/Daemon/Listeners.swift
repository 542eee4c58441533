import Configuration
import Frontend
import Glibc
import HTTP1
import Redirect
import Serving
import Status
import Sys
import TLS
import Telemetry

typealias BoundSocket = (endpoint: Endpoint, socket: ListeningSocket)

extension DaemonConfiguration {
  /// Connects each HTTP listener with its TLS context and its responder.
  ///
  /// - Parameter contexts: nil if clients use plain HTTP.
  func httpListeners(
    _ sockets: [BoundSocket], cell: ActiveNodeCell, contexts: Published<TLSContext>?,
    tlsStatus: Published<TLSStatus>,
    processHealth: Published<ProcessHealth>, lifecycle: Lifecycle, pauses: PauseControl,
    metrics: MetricsRegistry,
    log: Log
  ) -> [Listener] {
    var settings = redirectSettings(log: log)
    settings.passthroughPort =
      sockets.first { $0.endpoint.name == .passthrough }?.socket.address.port
    let makeResponder = { @Sendable [settings] in
      RedirectResponder(cell: cell, settings: settings, time: .system)
    }
    let unsafeRedirects = UnsafeRedirectReporter(log: log, metrics: metrics)
    let sources = AdminResponder.Sources(
      metrics: metrics, processHealth: processHealth, lifecycle: lifecycle, pauses: pauses,
      tlsStatus: tlsStatus, unsafeRedirects: unsafeRedirects,
      setup: StatusReport.Setup(
        version: Version.number, started: TimeSource.system.now(),
        connectionsMax: limits.capacity.connections, heldMax: limits.capacity.heldRequests))
    return sockets.compactMap { endpoint, socket in
      let isAdmin = endpoint.name == .admin
      let address = endpoint.address
      return switch endpoint.name {
      case .public:
        Listener(
          name: .public, socket: socket, security: contexts.map { .tls($0) } ?? .plain,
          proxyProtocol: proxyProtocol, makeResponder: makeResponder,
          reportRejection: unsafeRedirects.report)
      case .admin, .health:
        Listener(
          name: isAdmin ? .admin : .health, socket: socket, security: .plain,
          proxyProtocol: isAdmin ? .off : proxyProtocol.forHealthChecks
        ) {
          AdminResponder(isAdmin ? sources : nil, at: address, health: makeResponder())
        }
      case .passthrough: nil
      }
    }
  }

  /// Binds all configured addresses, and adopts the activated sockets.
  ///
  /// - Throws: an address that cannot be bound, with the option that names it.
  func bindSockets() throws(CommandError) -> [BoundSocket] {
    try endpoints.map { endpoint throws(CommandError) in (endpoint, try bind(endpoint)) }
  }

  func logListening(_ bound: BoundSocket, in log: Log) {
    let endpoint = bound.endpoint
    let address = endpoint.unixAddress.map { "unix:\($0)" } ?? "\(bound.socket.address)"
    let transport =
      switch endpoint.name {
      case .passthrough: "tcp"
      case .public where tls != nil: "tls"
      case .public, .admin, .health: "plain"
      }
    log.info(
      .listening, "listening",
      metadata: [
        "address": "\(address)", "listener": "\(endpoint.name.rawValue)",
        "transport": "\(transport)",
      ])
  }

  func redirectSettings(log: Log) -> RedirectSettings {
    RedirectSettings(
      version: Version.number, sourceURL: Version.sourceURL, consulHostPort: consulHostPort,
      healthGrace: healthGrace, healthStale: healthStale, hold: hold,
      allowsUnsafeRedirects: allowsUnsafeRedirects,
      reportLoop: { node in
        log.warning(
          .redirectLoop, "request refused: its Host is already the active node",
          metadata: ["node": "\(node.name)", "target": "\(node.target.origin)"])
      })
  }

  private func bind(_ endpoint: Endpoint) throws(CommandError) -> ListeningSocket {
    let backlog = limits.capacity.backlog
    let buffers = endpoint.name == .passthrough ? nil : limits.buffers.socket
    func bind(_ address: SocketAddress, isDualStack: Bool = false) throws(SystemError)
      -> ListeningSocket
    {
      try ListeningSocket(
        binding: address, dualStack: isDualStack, backlog: backlog, buffers: buffers)
    }
    do throws(SystemError) {
      switch endpoint.source {
      case .activated(let socket):
        return try ListeningSocket(socket, backlog: backlog, buffers: buffers)
      case .unix(let path): return try ListeningSocket(binding: path, backlog: backlog)
      case .address: return try bind(endpoint.address)
      case .dualStack:
        do {
          return try bind(endpoint.address, isDualStack: true)
        } catch {
          // On a host without IPv6, fall back to IPv4.
          guard error.code == EAFNOSUPPORT || error.code == EADDRNOTAVAIL else { throw error }
          return try bind(SocketAddress(ipv4: 0, port: endpoint.address.port))
        }
      }
    } catch {
      throw endpoint.cannotListen(error)
    }
  }
}
