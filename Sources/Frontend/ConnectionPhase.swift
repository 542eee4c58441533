import Sys
import TLS

/// The phase of a connection. `Connection.takeStep` has one function for each, with the same name.
/// The phase alone decides what the connection waits for, how long, and what happens after that
/// time.
///
/// ```
/// readingProxyHeader ─► handshaking ─► readingHead ─► [holding] ─► writingResponse
///     (optional)           (TLS)            ▲      no active node yet     │
///                                           ├──────── keep-alive ◄────────┤
///                                           └────── discardingBody ◄──────┘
///
/// any phase ─► [lingering] ─► closed
/// ```
enum ConnectionPhase {
  /// The connection must begin with a PROXY header.
  case readingProxyHeader
  case handshaking(HandshakeProgress)
  case readingHead(HeadProgress)
  /// The request head is complete and waits for an active node. It keeps waiting if the client has
  /// shut down its sending side.
  case holding(peerHasFinished: Bool)
  /// Answers are being sent; `then` is what follows.
  case writingResponse(then: AfterResponse)
  /// The answer is sent. The worker reads the rest of the request's body and discards it. Then the
  /// next request may follow, or the connection closes, as the answer has said.
  case discardingBody(then: CloseReason?)
  /// The worker sends nothing more and discards what the client still sends. Closing at once could
  /// cause a reset, which destroys the last answer.
  case lingering(CloseReason, finIsSent: Bool)
  case closed(CloseReason)
}

/// How far a TLS handshake is.
enum HandshakeProgress {
  /// The client's first message has not arrived, or only a part of it.
  case due
  /// It has arrived, and waits until the worker has time for the handshake.
  case waiting
  /// The worker has answered it, and the client must continue.
  case begun
}

/// How much of a request head has arrived.
enum HeadProgress {
  /// Nothing yet of the connection's first request.
  case due
  /// Nothing, as the last read confirmed. The connection is kept open for another request.
  case idle
  /// Part of it, or the worker has not checked yet.
  case begun
}

/// What follows when all gathered bytes are sent.
enum AfterResponse {
  case readHead
  case discardBody(then: CloseReason?)
  /// The client has nothing more to send: close at once.
  case close(CloseReason)
  /// The client may still be sending: linger.
  case linger(CloseReason)
}

/// What a phase's function returns.
enum Step {
  /// The phase changed, or there is more to do: continue.
  case again
  /// Wait for the descriptor or the deadline.
  case wait
  /// There is more to do, but other connections get their turn first.
  case yield
  /// The handshake waits for its turn. Most get it at once, at the end of this turn of the loop.
  case queue
  /// The connection is closed.
  case closed
}

extension ConnectionPhase {
  /// The events to wait for while no bytes are unsent.
  var interest: Interest {
    switch self {
    // An incomplete header stays in the kernel's buffer. Only the hangup event shows that the rest
    // will not come.
    case .readingProxyHeader: [.read, .hangup]
    // Its first message stays in the kernel's buffer. A client that closes has given up.
    case .handshaking(.waiting): .hangup
    case .handshaking, .readingHead, .discardingBody, .lingering: .read
    case .holding(let peerHasFinished): peerHasFinished ? [] : .hangup
    case .writingResponse: .write
    case .closed: []
    }
  }

  var isWriting: Bool { if case .writingResponse = self { true } else { false } }

  /// The worker sends FIN as soon as all gathered bytes are sent.
  @inline(__always)
  var endsOnceSent: Bool {
    switch self {
    case .writingResponse(then: .close), .writingResponse(then: .linger): true
    default: false
    }
  }

  /// How long the phase may last.
  ///
  /// - Parameter waited: how long the handshake has waited for turns, which is not its fault.
  func timeout(_ limits: FrontendLimits, waited: Timeout) -> Timeout {
    switch self {
    case .readingProxyHeader: limits.proxyHeaderTimeout
    case .handshaking(.waiting): limits.turnTimeout
    case .handshaking:
      Timeout(.nanoseconds(limits.handshakeTimeout.nanoseconds + waited.nanoseconds))
    case .readingHead(.due), .readingHead(.begun): limits.headTimeout
    case .readingHead(.idle): limits.keepAliveTimeout
    case .holding: limits.holdTimeout
    case .writingResponse: limits.writeTimeout
    case .discardingBody: limits.discardTimeout
    case .lingering, .closed: limits.lingerTimeout
    }
  }

  /// The list in the connection table that connections in this phase belong to.
  @inline(__always)
  func list(_ demand: Demand, _ standing: Standing) -> SlotLists.List? {
    switch self {
    case .readingHead(.idle): .idle
    case .holding(let peerHasFinished): peerHasFinished ? .left : .held
    case .handshaking(.waiting): .waiting(demand, standing)
    case .handshaking(.begun): .begun(demand)
    case .readingProxyHeader, .handshaking(.due), .readingHead(.due): .silent(demand)
    case .readingHead(.begun), .writingResponse, .discardingBody, .lingering: .working
    case .closed: nil
    }
  }

  /// Nothing of the first request has been read.
  var isUnread: Bool { if case .readingHead(.due) = self { true } else { false } }
  var isHandshaking: Bool { if case .handshaking = self { true } else { false } }
  var isWaitingForTurn: Bool { if case .handshaking(.waiting) = self { true } else { false } }

  /// The close reason if the socket fails in this phase.
  var reasonWhenBroken: CloseReason {
    switch self {
    case .handshaking(.waiting): .reset
    case .readingProxyHeader, .handshaking, .readingHead(.due): .noData
    case .holding: .abandonedHold
    case .lingering(let reason, _), .closed(let reason): reason
    case .readingHead, .writingResponse, .discardingBody: .reset
    }
  }
}

/// Why a connection ended. Each connection has exactly one reason. The raw value is the label in
/// metrics, and appears in at most one line of the log.
package enum CloseReason: String, Sendable, CaseIterable {
  /// The connection closed without a byte of a request, as after a load balancer's health check.
  case noData = "no_data"
  /// The client closed the connection after its answers, or in the middle of a request.
  case endOfStream = "eof"
  /// The worker closed the connection after an answer: the client asked for that, sent `Expect:
  /// 100-continue`, or reached the limit of requests.
  case answered
  /// The client sent nothing within the keep-alive timeout.
  case keepAliveTimeout = "keepalive"
  /// The connection was idle or slow, and was closed to make room for a new one.
  case reclaimed
  /// The process is stopping.
  case drained = "shutdown"
  /// The connection was still open at the end of the drain timeout.
  case drainTimeout = "shutdown_timeout"
  case proxyHeaderTimeout = "proxy_header_timeout"
  /// The PROXY header was missing or malformed, or came from an address that may not send one.
  case proxyHeader = "proxy_header"
  case handshakeTimeout = "handshake_timeout"
  /// The client closed the connection while its handshake waited for its turn.
  case abandonedHandshake = "abandoned_handshake"
  /// The worker had no time for the handshake, or needed the place for others.
  case overload
  case handshakeFailed = "handshake_failed"
  /// After the handshake, the client's certificate was revoked or has expired, its CA was removed,
  /// or the revocation list of its CA has expired.
  case clientCertificate = "client_certificate"
  /// After the handshake, the client sent an invalid TLS record or an alert.
  case tlsError = "tls_error"
  /// The client sent more key updates, renegotiation attempts or alerts than any client needs.
  case tlsFlood = "tls_flood"
  case headTimeout = "head_timeout"
  /// The request was refused: malformed, too large, or not supported.
  case badRequest = "bad_request"
  /// The request body was longer than the worker is willing to read.
  case bodyTooLarge = "body_too_large"
  /// The request body came too slowly.
  case bodyTimeout = "body_timeout"
  case writeTimeout = "write_timeout"
  /// The connection was reset, or broke in another way, while its request was held.
  case abandonedHold = "abandoned_hold"
  /// The socket failed: ECONNRESET, ETIMEDOUT and similar errors.
  case reset
  /// The client has too many connections, or handshakes that are not finished, already.
  case addressLimit = "address_limit"
  /// Too many bytes waited to be sent, because the client did not read them.
  case overflow
  /// A bug of this program closed the connection; the log names it.
  case internalError = "internal_error"
}

extension CloseReason {
  /// The close reason for a failed TLS session.
  init(_ failure: TLSFailure) {
    switch failure.reason {
    case .connectionReset: self = .reset
    case .messageFlood: self = .tlsFlood
    case .sendQueueFull: self = .overflow
    default: self = .tlsError
    }
  }
}
