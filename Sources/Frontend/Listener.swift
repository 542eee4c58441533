package import HTTP1
package import ProxyProtocol
package import Sys
package import TLS

/// A listening socket, and the protocols of its connections.
package struct Listener: Sendable {
  /// The listener's name in metrics and logs.
  package enum Name: String, Sendable, CaseIterable {
    case `public`
    case admin
    /// For the health checks of load balancers.
    case health
  }

  package enum Security: Sendable {
    case plain
    /// Each new connection uses the context that was published last.
    case tls(Published<TLSContext>)
  }

  package let name: Name
  /// Already bound. All workers of the listener share it.
  package let socket: ListeningSocket
  package let security: Security
  package let proxyProtocol: ProxyPolicy
  /// Creates a worker's responder. Each worker calls it once on its own thread.
  package let makeResponder: @Sendable () -> any Responder
  /// Called on a worker's thread for each `ResponderOutcome.rejected`.
  package let reportRejection: @Sendable (_ reason: String, _ client: SocketAddress) -> Void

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

  package var isTLS: Bool {
    if case .tls = security { true } else { false }
  }

  var firstPhase: ConnectionPhase {
    if !proxyProtocol.isOff { return .readingProxyHeader }
    return isTLS ? .handshaking : .readingHead(.due)
  }
}

/// A responder whose response depends on who asks.
package protocol PeerAwareResponder: Responder {
  /// The other end of the socket. It is set before each call of `respond`.
  var peer: SocketAddress? { get set }
}
