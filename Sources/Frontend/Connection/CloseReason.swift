import Serving
import TLS

/// Why a connection ended. Each connection has exactly one reason. The raw value is the label in
/// metrics.
package enum CloseReason: String, Sendable, CaseIterable {
  /// The client sent no request, as in a load balancer's TCP health check.
  case noData = "no_data"
  /// The client closed the connection after its responses, or in the middle of a request.
  case endOfStream = "eof"
  /// Closed after a response, for one of these reasons:
  /// - The client asked for the close, or sent `Expect: 100-continue`.
  /// - The connection reached its request limit.
  /// - The request's hold expired.
  case responded = "answered"
  case keepAliveTimeout = "keepalive"
  /// The connection was idle or stalled, and a new one needed its slot.
  case evicted = "reclaimed"
  /// Closed in an orderly way during a drain, a quick restart or a stop.
  case drained = "shutdown"
  /// Force-closed with a request in flight.
  case shutdownTimeout = "shutdown_timeout"
  case proxyHeaderTimeout = "proxy_header_timeout"
  /// The PROXY header was missing or malformed, or came from an address that may not send one.
  case proxyHeader = "proxy_header"
  case handshakeTimeout = "handshake_timeout"
  /// The client disconnected while overload kept its handshake waiting.
  case abandonedHandshake = "abandoned_handshake"
  /// The TLS handshake was evicted, while queued or stalled, or it was queued for too long.
  case overload
  case handshakeFailed = "handshake_failed"
  /// The client's certificate was accepted in the handshake, but is no longer trusted.
  case clientCertificate = "client_certificate"
  /// After the handshake, the client sent an invalid TLS record or an alert.
  case tlsError = "tls_error"
  /// The client sent more key updates, renegotiation attempts or alerts than any client needs.
  case tlsFlood = "tls_flood"
  case headTimeout = "head_timeout"
  /// The request was malformed, too large, or not supported.
  case badRequest = "bad_request"
  case bodyTooLarge = "body_too_large"
  case bodyTimeout = "body_timeout"
  case writeTimeout = "write_timeout"
  /// The connection broke while its request was held.
  case abandonedHold = "abandoned_hold"
  /// The socket failed: ECONNRESET, ETIMEDOUT and the like.
  case reset
  /// The client already has its limit of connections, or of unfinished handshakes.
  case addressLimit = "address_limit"
  /// Too many bytes waited to be sent, because the client did not read them.
  case overflow
  /// A bug of this program; the log names it.
  case internalError = "internal_error"

  init(_ failure: TLSFailure) {
    switch failure.reason {
    case .connectionReset: self = .reset
    case .messageFlood: self = .tlsFlood
    case .sendQueueFull: self = .overflow
    default: self = .tlsError
    }
  }

  /// The failure that the listener counts if a connection ends for this reason before its first
  /// response; nil if this reason is no failure. `PeerInfo.failure` takes precedence.
  var outcome: Outcome? {
    switch self {
    case .proxyHeader: .missingProxyHeader
    case .handshakeFailed, .tlsError: .handshakeFailed
    case .clientCertificate: .clientCertificate
    case .badRequest: .badRequest
    case .addressLimit: .addressLimit
    case .overload, .abandonedHandshake: .full
    default: nil
    }
  }
}

extension TLSFailure {
  /// The failure to count; nil for a reset, because some health checks end with a reset.
  var outcome: Outcome? {
    switch reason {
    case .connectionReset: nil
    case .httpRequest: .plainHTTP
    case .proxyHeader: .unexpectedProxyHeader
    case .unknownCA, .certificateExpired, .certificateRefused: .certificateRejected
    case .clientCertificateMissing, .clientCertificateUntrusted, .clientCertificateExpired,
      .clientCertificateRevoked, .clientCertificateRefused:
      .clientCertificate
    default: .handshakeFailed
    }
  }
}

extension CloseReason {
  /// Whether the client has ended the connection, or has asked the server to close it.
  var isClientsDoing: Bool { self == .endOfStream || self == .reset || self == .responded }
}
