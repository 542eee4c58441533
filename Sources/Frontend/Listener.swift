package import HTTP1
package import ProxyProtocol
package import Sys
package import TLS

/// A listening socket, and the protocols of its connections.
package struct Listener: Sendable {
  /// The listener's name in metrics and logs.
  package enum Name: String, Sendable, CaseIterable {
    /// For clients.
    case `public`
    /// For operators.
    case admin
    /// For the health checks of load balancers.
    case health
  }

  /// Whether connections use TLS.
  package enum Security: Sendable {
    case plain
    /// Each new connection uses the context that was published last.
    case tls(Published<TLSContext>)
  }

  /// The name in metrics and logs.
  package let name: Name
  /// The bound socket. The workers for clients share each public one.
  package let socket: ListeningSocket
  /// Whether connections use TLS, and with which context.
  package let security: Security
  /// Whether connections begin with a PROXY header.
  package let proxyProtocol: ProxyPolicy
  /// Creates a worker's responder. Each worker calls it once on its own thread.
  package let makeResponder: @Sendable () -> any Responder
  /// Called on a worker's thread for each `ResponderOutcome.rejected`.
  package let reportRejection: @Sendable (_ reason: String, _ client: SocketAddress) -> Void

  /// Describes a listener. `socket` is bound already.
  package init(
    name: Name, socket: ListeningSocket, security: Security, proxyProtocol: ProxyPolicy = .off,
    makeResponder: @escaping @Sendable () -> any Responder,
    reportRejection: @escaping @Sendable (String, SocketAddress) -> Void = { _, _ in }
  ) {
    self.name = name
    self.socket = socket
    self.security = security
    self.proxyProtocol = proxyProtocol
    self.makeResponder = makeResponder
    self.reportRejection = reportRejection
  }

  /// Connections begin with a TLS handshake, after a PROXY header where one is expected.
  package var isTLS: Bool {
    if case .tls = security { true } else { false }
  }

  /// The phase in which connections begin.
  var firstPhase: ConnectionPhase {
    if !proxyProtocol.isOff { return .readingProxyHeader }
    return isTLS ? .handshaking : .readingHead(.due)
  }
}
