import Frontend
import Glibc
import HTTP1
import Redirect
import Status
import Sys
import TLS
import Telemetry

extension Configuration {
  /// Binds all configured addresses, and connects each listener with its TLS context and its
  /// responder.
  ///
  /// - Parameters:
  ///   - contexts: the TLS contexts for clients; nil where they use plain HTTP.
  ///   - shownCertificates: those for Consul and Vault, for operators.
  ///   - pulse: how the process is doing, for operators.
  ///   - wantsDrain: whether operators want a drain; they change it.
  /// - Throws: an address that cannot be bound, with the option that names it.
  func bindListeners(
    cell: ActiveNodeCell, contexts: Published<TLSContext>?, shownCertificates: ShownCertificates,
    pulse: Published<Pulse>, wantsDrain: Published<Bool>, metrics: MetricsRegistry, log: Log
  ) throws(StartupError) -> [Listener] {
    let makeResponder = redirectResponder(cell: cell, log: log)
    let unsafeRedirects = UnsafeRedirectReporter(log: log, metrics: metrics)
    let sources = OperationsResponder.Sources(
      metrics: metrics, pulse: pulse, wantsDrain: wantsDrain, contexts: contexts,
      shownCertificates: shownCertificates, unsafeRedirects: unsafeRedirects,
      setup: StatusReport.Setup(
        version: Version.number, started: TimeSource.system.now(),
        connectionsMax: limits.capacity.connections, heldMax: limits.capacity.heldRequests))
    var listeners: [Listener] = []
    for place in places {
      let socket = try bind(place)
      let listener =
        switch place.name {
        case .public:
          Listener(
            name: .public, socket: socket, security: contexts.map { .tls($0) } ?? .plain,
            proxyProtocol: proxyProtocol, makeResponder: makeResponder,
            reportRejection: unsafeRedirects.report)
        case .admin, .health:
          Listener(name: place.name, socket: socket, security: .plain) {
            OperationsResponder(
              place.name == .admin ? sources : nil, at: place.address,
              health: makeResponder())
          }
        }
      listeners.append(listener)
      log.info(
        .listening, "listening",
        metadata: [
          "address": "\(place.file.map { "unix:\($0)" } ?? socket.address.description)",
          "listener": "\(listener.name.rawValue)",
          "transport": listener.isTLS ? "tls" : "plain",
        ])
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

  /// What redirects and health go by.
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

  /// Makes the socket of a listener, or takes it from the service manager.
  private func bind(_ place: ListenerPlace) throws(StartupError) -> ListeningSocket {
    do {
      switch place.source {
      case .manager(let socket):
        return try ListeningSocket(
          socket, backlog: limits.capacity.backlog, buffers: limits.buffers.socket)
      case .file(let file):
        return try ListeningSocket(binding: file, backlog: limits.capacity.backlog)
      case .address(isDualStack: false):
        return try bind(place.address)
      case .address(isDualStack: true):
        return try bindBothFamilies(place.address)
      }
    } catch {
      let address = place.file?.description ?? place.address.description
      throw StartupError(
        exitCode: .osError, message: "\(place.option): cannot listen on \(address): \(error)")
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
