import Serving
import TLS

/// Why a connection ended. Each has exactly one reason. The raw value is the label in metrics.
package enum CloseReason: String, Sendable, CaseIterable {
  /// The client sent no request, as in a load balancer's TCP health check.
  case noData = "no_data"
  /// The client closed the connection after its responses, or in the middle of a request.
  case endOfStream = "eof"
  /// Closed after a response: the client asked for that, sent `Expect: 100-continue`, reached the
  /// limit of requests, or was held until its hold expired.
  case responded = "answered"
  case keepAliveTimeout = "keepalive"
  /// It was idle or stalled, and a new connection needed its slot.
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
  /// Its handshake was evicted, or was queued for too long.
  case overload
  case handshakeFailed = "handshake_failed"
  /// The client's certificate was accepted in the handshake, and is not any more.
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

  /// The outcome of a connection that ends like this before its first response.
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
  /// Nil for a reset, with which some health checks end.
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
  /// The client has ended the connection, or has asked for that.
  var isClientsDoing: Bool { self == .endOfStream || self == .reset || self == .responded }
}
