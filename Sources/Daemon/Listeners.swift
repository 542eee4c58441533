import Configuration
import Frontend
import Glibc
import HTTP1
import Redirect
import Status
import Sys
import TLS
import Telemetry

extension DaemonConfiguration {
  /// Binds all configured addresses, and connects each listener with its TLS context and its
  /// responder.
  ///
  /// - Parameters:
  ///   - contexts: the TLS contexts for clients; nil where they use plain HTTP.
  ///   - outboundCertificates: the client certificates for Consul and Vault.
  ///   - pulse: process health, for the admin listener.
  ///   - wantsDrain: set by `POST /drain` and `POST /undrain`.
  /// - Throws: an address that cannot be bound, with the option that names it.
  func bindListeners(
    cell: ActiveNodeCell, contexts: Published<TLSContext>?,
    outboundCertificates: OutboundCertificates,
    pulse: Published<Pulse>, wantsDrain: Published<Bool>, metrics: MetricsRegistry, log: Log
  ) throws(StartupError) -> [Listener] {
    let makeResponder = redirectResponder(cell: cell, log: log)
    let unsafeRedirects = UnsafeRedirectReporter(log: log, metrics: metrics)
    let sources = AdminResponder.Sources(
      metrics: metrics, pulse: pulse, wantsDrain: wantsDrain, contexts: contexts,
      outboundCertificates: outboundCertificates, unsafeRedirects: unsafeRedirects,
      setup: StatusReport.Setup(
        version: Version.number, started: TimeSource.system.now(),
        connectionsMax: limits.capacity.connections, heldMax: limits.capacity.heldRequests))
    var listeners: [Listener] = []
    for endpoint in endpoints {
      let socket = try bind(endpoint)
      let listener =
        switch endpoint.name {
        case .public:
          Listener(
            name: .public, socket: socket, security: contexts.map { .tls($0) } ?? .plain,
            proxyProtocol: proxyProtocol, makeResponder: makeResponder,
            reportRejection: unsafeRedirects.report)
        case .admin, .health:
          Listener(name: endpoint.name, socket: socket, security: .plain) {
            AdminResponder(
              endpoint.name == .admin ? sources : nil, at: endpoint.address,
              health: makeResponder())
          }
        }
      listeners.append(listener)
    }
    return listeners
  }

  /// A function that creates a responder for each worker.
  private func redirectResponder(
    cell: ActiveNodeCell, log: Log
  ) -> @Sendable () -> RedirectResponder {
    let settings = redirectSettings(log: log)
    return { RedirectResponder(cell: cell, settings: settings, time: .system) }
  }

  /// The settings of redirects and of the health check.
  func redirectSettings(log: Log) -> RedirectSettings {
    RedirectSettings(
      version: Version.number, sourceURL: Version.sourceURL, consulHostPort: consulHostPort,
      healthGrace: healthGrace, healthStale: healthStale,
      allowsUnsafeRedirects: allowsUnsafeRedirects,
      reportLoop: { node in
        log.warning(
          .redirectLoop, "request refused: its Host is the active node, so a redirect would loop",
          metadata: ["node": "\(node.name)", "target": "\(node.target.origin)"])
      })
  }

  /// Binds the socket of a listener, or adopts an activated one.
  private func bind(_ endpoint: Endpoint) throws(StartupError) -> ListeningSocket {
    do {
      switch endpoint.source {
      case .activated(let socket):
        return try ListeningSocket(
          socket, backlog: limits.capacity.backlog, buffers: limits.buffers.socket)
      case .unix(let path):
        return try ListeningSocket(binding: path, backlog: limits.capacity.backlog)
      case .address:
        return try bind(endpoint.address)
      case .dualStack:
        return try bindBothFamilies(endpoint.address)
      }
    } catch {
      throw endpoint.cannotListen(error)
    }
  }

  /// One socket for both IPv4 and IPv6, or one for IPv4 only on a host without IPv6.
  private func bindBothFamilies(_ address: SocketAddress) throws(SystemError) -> ListeningSocket {
    do {
      return try bind(address, isDualStack: true)
    } catch {
      guard error.code == EAFNOSUPPORT || error.code == EADDRNOTAVAIL else { throw error }
      return try bind(SocketAddress(ipv4: 0, port: address.port))
    }
  }

  private func bind(
    _ address: SocketAddress, isDualStack: Bool = false
  ) throws(SystemError) -> ListeningSocket {
    try ListeningSocket(
      binding: address, dualStack: isDualStack, backlog: limits.capacity.backlog,
      buffers: limits.buffers.socket)
  }
}
