import Sys
import TLS

/// The ways in which a connection ends, so that the client gets its last response.
///
/// If a socket is closed with unread input, or input arrives afterwards, the kernel sends a reset
/// and discards what it has not delivered (RFC 9112 §9.6).
struct Closer {
  private let transport: Transport
  private let context: ConnectionContext

  init(_ transport: Transport, _ context: ConnectionContext) {
    self.transport = transport
    self.context = context
  }

  /// Ends a connection that has no request in flight. It lingers if responses are still unsent.
  func gracefully(_ reason: CloseReason) -> Step {
    transport.hasSentEverything ? immediately(reason) : .linger(reason)
  }

  /// Closes at once. Sends close_notify if the kernel takes it, and does not wait for a reply.
  func immediately(_ reason: CloseReason) -> Step {
    // If an evicted connection still has responses in the kernel's queue, make its close a reset.
    // Check the queue before sending close_notify, which could stay there and look like a response.
    if reason == .evicted, !transport.isKernelQueueEmpty { transport.limitOrphan(to: .zero) }
    transport.queueCloseNotify()
    _ = transport.send()
    return .close(reason)
  }

  /// Sends FIN after the last response, and lingers only if the kernel has unsent bytes. The client
  /// has asked for the close and has sent its whole request, so no input should follow.
  func afterLastResponse(_ reason: CloseReason) -> Step {
    transport.shutdownWriting()
    return transport.isKernelQueueEmpty
      ? .close(reason) : .enter(.lingering(reason, isFINSent: true))
  }

  /// Ends the connection after a failed read. A TLS alert may still have to be sent.
  func afterFailure(_ reason: CloseReason, _ failure: TLSFailure?, of peer: PeerInfo) -> Step {
    if let failure { context.log.tlsFailed(failure, peer) }
    peer.failure = failure?.outcome
    return reason == .tlsError && transport.unsentBytes > 0 ? .linger(reason) : .close(reason)
  }

  func beginLingering() {
    transport.end()
    transport.becomeReadable()
  }

  /// Sends FIN, and then discards input until the client closes too.
  func linger(_ reason: CloseReason, isFINSent: Bool) -> Step {
    guard isFINSent else {
      transport.shutdownWriting()
      return .enter(.lingering(reason, isFINSent: true))
    }
    while true {
      switch transport.discard() {
      case .bytes: continue
      case .wouldBlock: return .wait
      case .budgetSpent: return .yield
      case .endOfStream, .failed: return .close(reason)
      }
    }
  }

  /// Limits how long the kernel keeps sending on the socket after it is closed.
  func prepareClose(_ reason: CloseReason, isBodyFinished: Bool) {
    transport.discardUnsent()
    // Send a response that was delayed (corked) until the end of the request's body. The rest of
    // that body will not be read now.
    if !isBodyFinished { transport.uncork() }
    if transport.isOrphanLimited || transport.isKernelQueueEmpty { return }
    let isLate = reason == .writeTimeout || reason == .overflow
    let mayStay = !isLate && context.orphans.admit(now: context.now)
    transport.limitOrphan(to: mayStay ? context.limits.timeouts.orphan : .zero)
  }
}

/// Limits the number of *orphans*: closed sockets on which the kernel still sends responses. An
/// orphan has given up its connection slot, so no other limit bounds its memory.
struct OrphanLimit {
  private let countMax: Int
  private let timeout: Timeout
  /// When each orphan times out. The array is a ring buffer that starts at `oldest`.
  private var ends: [MonotonicTime] = []
  private var oldest = 0

  init(_ countMax: Int, for timeout: Timeout) {
    self.countMax = countMax
    self.timeout = timeout
  }

  /// Counts one more closed socket whose data the kernel still sends. False at the limit.
  mutating func admit(now: MonotonicTime) -> Bool {
    if ends.count < countMax {
      ends.append(now + timeout)
      return true
    }
    guard ends[oldest] <= now else { return false }
    ends[oldest] = now + timeout
    oldest = (oldest + 1) % countMax
    return true
  }
}
