import Sys

/// The phase of a connection. It alone decides what the connection waits for, and for how long.
///
/// ```
/// [readingProxyHeader] ─► [handshaking ◄─► handshakeQueued] ─► readingHead ─► [holding]
///                                                                   ▲             │
///                                                       [discardingBody] ◄─ writingResponse
/// any phase ─► [lingering] ─► closed
/// ```
enum ConnectionPhase: Equatable {
  case readingProxyHeader
  /// The client's next handshake message has not arrived.
  case handshaking
  /// The client's next handshake message has arrived, and waits unread in the `HandshakeQueue`.
  case handshakeQueued
  case readingHead(HeadProgress)
  /// The request head is complete, and waits for an active node.
  case holding(isHalfClosed: Bool)
  case writingResponse(then: AfterResponse)
  /// The response is sent, and the rest of the request's body is read and discarded. The connection
  /// then closes for the given reason, or stays open if that is nil.
  case discardingBody(then: CloseReason?)
  /// Nothing more is sent, and input is discarded. Closing at once could send a reset, which
  /// destroys the last response.
  case lingering(CloseReason, isFINSent: Bool = false)
  case closed(CloseReason)

  enum HeadProgress {
    /// Nothing of the connection's first request has arrived.
    case due
    /// No byte of the next request has arrived, as the last read confirmed.
    case idle
    /// Part of a request has arrived, or may have: the socket has not been read since the last
    /// response.
    case begun
  }

  enum AfterResponse: Equatable {
    case readHead
    case discardBody(then: CloseReason?)
    /// Send FIN and close, because the client has nothing more to send.
    case close(CloseReason)
    /// Linger, because the client may still be sending.
    case linger(CloseReason)
  }
}

/// What a stage of a connection returns: the next phase, if it changes, and how to continue.
struct Step {
  enum Action {
    case proceed
    /// Wait for an event or the deadline.
    case wait
    /// There is more to do, but the time slice is used up.
    case yield
  }

  var phase: ConnectionPhase?
  var action: Action

  static var proceed: Step { Step(action: .proceed) }
  static var wait: Step { Step(action: .wait) }
  static var yield: Step { Step(action: .yield) }

  static func enter(_ phase: ConnectionPhase, then action: Action = .proceed) -> Step {
    Step(phase: phase, action: action)
  }

  static func close(_ reason: CloseReason) -> Step { .enter(.closed(reason)) }
  static func linger(_ reason: CloseReason) -> Step { .enter(.lingering(reason)) }
}

extension ConnectionPhase {
  /// The events to wait for while the send buffer is empty.
  var interest: Interest {
    switch self {
    // Wait for a hangup too. An incomplete header is only peeked at, and stays in the socket, so no
    // read would report the end of the stream.
    case .readingProxyHeader: [.read, .hangup]
    case .handshaking, .readingHead, .discardingBody, .lingering: .read
    case .handshakeQueued, .holding(isHalfClosed: false): .hangup
    case .writingResponse: .write
    case .holding(isHalfClosed: true), .closed: []
    }
  }

  func timeout(_ timeouts: FrontendLimits.Timeouts, hold: Timeout) -> Timeout {
    switch self {
    case .readingProxyHeader: timeouts.proxyHeader
    case .handshaking: timeouts.handshake
    case .handshakeQueued: timeouts.handshakeQueue
    case .readingHead(.due), .readingHead(.begun): timeouts.head
    case .readingHead(.idle): timeouts.keepAlive
    case .holding: hold
    case .writingResponse: timeouts.write
    case .discardingBody: timeouts.body
    case .lingering, .closed: timeouts.linger
    }
  }

  /// Whether the running timeout continues in `next`, instead of starting again. If every change of
  /// phase restarted it, a client could extend a deadline by sending a little at a time.
  func sharesClock(with next: ConnectionPhase) -> Bool {
    switch (self, next) {
    case (.readingHead(.idle), .readingHead(.begun)): false
    case (.readingHead, .readingHead), (.holding, .holding): true
    case (.handshaking, .handshaking), (.handshaking, .handshakeQueued): true
    case (.handshakeQueued, .handshaking): true
    default: false
    }
  }

  var isHolding: Bool { if case .holding = self { true } else { false } }
  var isHoldAbandoned: Bool {
    self == .holding(isHalfClosed: true) || self == .closed(.abandonedHold)
  }
  var isWriting: Bool { if case .writingResponse = self { true } else { false } }
  var isLingering: Bool { if case .lingering = self { true } else { false } }
  var isClosed: Bool { if case .closed = self { true } else { false } }

  /// Whether a FIN follows as soon as everything is sent.
  var endsOnceSent: Bool {
    switch self {
    case .writingResponse(then: .close), .writingResponse(then: .linger): true
    default: false
    }
  }
}
