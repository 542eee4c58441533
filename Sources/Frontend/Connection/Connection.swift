import Serving
import Sys

/// One client connection, from `accept` to its `CloseReason`. It is confined to its worker's
/// thread. In each phase, a helper (a *stage*) does the work, and a timeout applies:
///
/// ```
/// phase                stage           waits for          default timeout     at the timeout
/// readingProxyHeader   HandshakeStage  the PROXY header   3 s from accept     close
/// handshaking          HandshakeStage  a TLS message      10 s + time queued  close
/// handshakeQueued      HandshakeStage  CPU time           60 s                close
/// readingHead(.due)    HTTPExchange    the first request  10 s                close_notify
/// readingHead(.begun)  HTTPExchange    the head's end     10 s                send 408
/// readingHead(.idle)   HTTPExchange    the next request   75 s                close_notify
/// holding              HTTPExchange    an active node     10 to 28 s          send 503 or 307
/// writingResponse      Closer          a writable socket  10 s                close
/// discardingBody       HTTPExchange    the body's end     5 s                 linger
/// lingering            Closer          the client's FIN   10 s                close
/// ```
///
/// In any phase, the connection reads nothing while it has unsent bytes. The timeout keeps running
/// meanwhile.
final class Connection {
  /// If a phase times out while the client is still active, the phase gets this much more time,
  /// once. Active means that the client is still reading a response, or has sent input that the
  /// worker has not yet handled.
  private static let extraTime: Duration = .seconds(1)

  let slot: Int
  let peer: PeerInfo
  let transport: Transport
  private let context: ConnectionContext
  private(set) var opening: HandshakeStage
  private(set) var exchange: HTTPExchange

  private(set) var phase: ConnectionPhase
  /// When the phase's clock started.
  private(set) var since: MonotonicTime
  /// When the client last did something that brought it nearer to a response.
  private(set) var lastProgress: MonotonicTime
  /// Whether the last time slice ended before the connection's work was done.
  private(set) var hasMoreWork = false
  private var hasExtraTime = false
  /// When the socket last took some of the unsent bytes, but not all.
  private var lastPartialSend = MonotonicTime.zero

  // The worker's bookkeeping.
  var isInRunQueue = false
  var registeredInterest: Interest?

  init(
    _ transport: Transport, slot: Int, peer: PeerInfo, _ service: HTTPService,
    _ context: ConnectionContext
  ) {
    self.transport = transport
    self.slot = slot
    self.peer = peer
    self.context = context
    opening = HandshakeStage(transport, peer, service, context)
    exchange = HTTPExchange(transport, peer, service, context)
    phase = service.listener.firstPhase
    since = context.now
    lastProgress = context.now
  }

  var token: UInt64 { peer.token }
  private var closer: Closer { Closer(transport, context) }

  // MARK: What the worker reads

  /// The events to wait for; nil once the connection is closed.
  var interest: Interest? {
    if phase.isClosed { return nil }
    if phase == .handshakeQueued, opening.hasPeerFinished { return [] }
    let interest = phase.interest
    return transport.unsentBytes > 0 ? interest.subtracting(.read).union(.write) : interest
  }

  /// The phase whose timeout applies. On the health port, the PROXY header is optional and may
  /// never come. So the wait for it gets the timeout of a request.
  private var timedPhase: ConnectionPhase {
    let skipsHeader =
      phase == .readingProxyHeader && opening.service.listener.proxyProtocol.skipsHeader
    return skipsHeader ? .readingHead(.due) : phase
  }

  /// When the current phase times out. A stop can shorten the timeout of a held request, and of a
  /// connection on which no request has begun.
  var deadline: MonotonicTime {
    let usual = since + timedPhase.timeout(context.limits.timeouts, hold: exchange.holdTimeout)
    let drain = context.drain
    guard drain.isStopping else { return usual }
    if phase.isHolding { return min(usual, drain.holdsEnd) }
    if phase == .handshaking, drain.isRestarting, isInFlight {
      return min(usual, drain.handshakeEnd(waitingSince: since))
    }
    if phase == .readingHead(.idle) {
      let closeTime = drain.closeTime(of: token)
      if closeTime > since { return min(usual, closeTime) }
    }
    return isInFlight ? usual : min(usual, since + context.limits.timeouts.shutdownFirstByte)
  }

  /// Whether the worker has yet to handle input from this client. If so, the connection does not
  /// count as stalled.
  var hasPendingInput: Bool {
    switch phase {
    // A lingering connection only discards its input. If that input counted as pending, a client
    // could avoid eviction by sending without end.
    case .lingering: false
    case .handshaking, .readingHead:
      isInRunQueue || transport.unsentBytes == 0 && transport.checkReadable()
    default: isInRunQueue
    }
  }

  /// Whether the client could lose something if the connection were closed now.
  private var isInFlight: Bool {
    switch phase {
    case .readingProxyHeader, .handshaking: transport.hasReceived
    case .readingHead(.due), .readingHead(.idle), .closed: false
    case .handshakeQueued, .readingHead(.begun), .holding, .writingResponse, .discardingBody: true
    // The server does not know where a refused request ends, so the client may still be sending it.
    case .lingering(.badRequest, _), .lingering(.clientCertificate, _): true
    // A request with an unfinished body is still in flight: many clients read the response only
    // after they have sent the whole body.
    case .lingering: !exchange.isBodyFinished || !transport.hasSentEverything
    }
  }

  // MARK: What the worker calls

  func start() { run(opening.start()) }

  func handle(_ event: PollEvent) {
    if event.isBroken { return run(handleSocketError()) }
    if event.isReadable { transport.becomeReadable() }
    if event.isHangup { peerFinished() }
    // Close a held connection whose socket is shut down in both directions. Other phases notice
    // that when they read, but a hold does not read.
    if event.isShutDown, phase.isHolding { close(.abandonedHold) }
    if !isInRunQueue { advance() }
  }

  func advance() {
    beginSlice()
    run(.proceed)
  }

  /// Continues a queued handshake.
  ///
  /// - Returns: whether this step responded to the ClientHello without resuming a session. That is
  ///   the expensive step, whose duration the worker measures.
  func runHandshakeStep() -> Bool {
    let wasStarted = transport.hasSentServerHello
    let waited = opening.timeInQueue
    // Move both times forward, so that time in the queue counts neither towards the client's
    // timeout nor as a stall.
    since = since + waited
    lastProgress = lastProgress + waited
    enter(.handshaking)
    beginSlice()
    var step = opening.handshake { exchange.refusePlainHTTP() }
    let hasStarted = !wasStarted && transport.hasSentServerHello
    let isFull = hasStarted && !transport.isResumed
    if hasStarted { lastProgress = context.now }
    // If a request came with the last handshake message, serve it now, so that the response and the
    // session tickets are sent together.
    if step.phase == .readingHead(.due), transport.isReadable {
      enter(.readingHead(.due))
      step = runStage()
    }
    run(step)
    return isFull
  }

  /// Passes the held request to the responder again. If `mayHold` is false, the hold ends.
  func retryHeldRequest(mayHold: Bool) {
    guard phase.isHolding else { return }
    beginSlice()
    run(exchange.retryHeld(since: since, mayHold: mayHold))
  }

  /// Handles an expired deadline. Pending input is read first, because it may have arrived in time
  /// while the worker was busy.
  func expire() {
    if !isInRunQueue, transport.unsentBytes > 0 || hasUnreadInput {
      advance()
      if deadline > context.now || phase == .handshakeQueued { return }
    }
    if phase.isClosed || extendDeadline() { return }
    let isStopping = context.drain.isStopping
    let step: Step =
      switch timedPhase {
      case .readingProxyHeader: .close(.proxyHeaderTimeout)
      case .handshaking: .close(.handshakeTimeout)
      case .handshakeQueued: .close(.overload)
      case .readingHead(.begun): exchange.refuseLateHead()
      case .readingHead(.due): closer.gracefully(isStopping ? .drained : .headTimeout)
      case .readingHead(.idle): closer.gracefully(isStopping ? .drained : .keepAliveTimeout)
      case .holding: exchange.retryHeld(since: since, mayHold: false)
      case .writingResponse: .close(.writeTimeout)
      case .discardingBody: .linger(.bodyTimeout)
      case .lingering(let reason, _), .closed(let reason): .close(reason)
      }
    // The connection may have used its time slice already, so it continues in the next iteration.
    run(Step(phase: step.phase, action: .yield))
  }

  /// Called when a stop begins. Reads pending input, and then closes the connection if it is idle
  /// and the stop has scheduled its close within the next timer tick.
  func beginStop() {
    _ = transport.checkReadable()
    if !isInRunQueue { advance() }
    let tick = Duration.milliseconds(DeadlineQueue.tickMilliseconds)
    guard phase == .readingHead(.idle), context.drain.closeTime(of: token) - context.now <= tick
    else { return }
    run(Step(phase: closer.gracefully(.drained).phase, action: .yield))
  }

  /// Called when the shutdown timeout is over.
  func forceClose() {
    retryHeldRequest(mayHold: false)
    // The worker may not have read the last requests yet. Read them, so that they are served or
    // counted as dropped.
    if !isInFlight, transport.hasUnreadBytes, transport.checkReadable() { advance() }
    let reason: CloseReason = if case .lingering(let first, _) = phase { first } else { .drained }
    close(isInFlight ? .shutdownTimeout : reason)
  }

  func evict() {
    switch phase {
    case .handshaking, .handshakeQueued:
      close(transport.hasReceived || transport.hasUnreadBytes ? .overload : .evicted)
    // A lingering connection already has a close reason. Replace it with `.evicted` only if
    // responses are still unsent, so that the metrics show their loss.
    case .lingering(let reason, _): close(transport.hasSentEverything ? reason : .evicted)
    default: run(closer.immediately(.evicted))
    }
  }

  func close(_ reason: CloseReason) { run(.close(reason)) }

  // MARK: Steps

  private func beginSlice() {
    transport.beginSlice(context.limits.budget)
    exchange.beginSlice()
  }

  /// Applies a step, sends what it has written, and continues until the connection has to wait.
  private func run(_ first: Step) {
    var step = first
    while !phase.isClosed {
      if let next = step.phase { enter(next) }
      if phase.isClosed { break }
      let unsent = transport.unsentBytes
      // `withEnd` makes the kernel delay the bytes until the FIN, so use it only if the FIN is
      // next.
      switch transport.send(withEnd: step.action == .proceed && phase.endsOnceSent) {
      case .sent where step.action == .proceed:
        step = runStage()
      case .sent:
        return endSlice(hasMoreWork: step.action == .yield)
      case .blocked:
        if transport.unsentBytes < unsent { lastPartialSend = context.now }
        return endSlice(hasMoreWork: false)
      case .broken:
        step = handleSocketError()
      }
    }
    reportFault()
  }

  private func runStage() -> Step {
    switch phase {
    case .readingProxyHeader: return opening.readProxyHeader()
    case .handshaking: return opening.joinQueue()
    case .readingHead(let progress): return exchange.serve(progress)
    case .handshakeQueued, .holding, .closed: return .wait
    case .writingResponse(then: .readHead): return .enter(.readingHead(.begun))
    case .writingResponse(then: .discardBody(let end)): return .enter(.discardingBody(then: end))
    case .writingResponse(then: .close(let reason)): return closer.afterLastResponse(reason)
    case .writingResponse(then: .linger(let reason)): return .linger(reason)
    case .discardingBody(let end): return exchange.discardBody(then: end, progress: &lastProgress)
    case .lingering(let reason, let isFINSent): return closer.linger(reason, isFINSent: isFINSent)
    }
  }

  /// Ends the time slice, and returns borrowed buffer blocks to the pool.
  private func endSlice(hasMoreWork: Bool) {
    if reportFault() { return close(.internalError) }
    self.hasMoreWork = hasMoreWork
    exchange.endSlice()
    transport.endSlice()
  }

  @discardableResult
  private func reportFault() -> Bool {
    let fault = context.buffers.faults.take()
    guard let fault else { return false }
    context.counts.events.add(.internalError)
    context.log.internalError(fault, peer)
    return true
  }

  /// The only place where the phase changes.
  private func enter(_ next: ConnectionPhase) {
    if phase.isHolding, next.isHoldAbandoned { exchange.abandonHold() }
    if phase.isHolding, !next.isHolding { exchange.endHold() }
    if next.isLingering, !phase.isLingering {
      exchange.dropInput()
      closer.beginLingering()
    }
    if case .closed(let reason) = next { release(reason) }
    if !phase.sharesClock(with: next) {
      since = context.now
      lastProgress = context.now
      hasExtraTime = false
    } else if next == .readingHead(.idle), phase != next {
      lastProgress = context.now
    }
    phase = next
  }

  /// Frees the connection's buffers and per-client limits, and counts its end. This cannot fail.
  private func release(_ reason: CloseReason) {
    opening.release(wasQueued: phase == .handshakeQueued && reason != .noData)
    exchange.dropInput()
    closer.prepareClose(reason, isBodyFinished: exchange.isBodyFinished)
    let isClientGone = exchange.hasAbandonedHold && reason.isClientsDoing
    let countedReason = isClientGone ? .abandonedHold : reason
    context.counts.closed.add(countedReason)
    if exchange.requests == 0, let failure = peer.failure ?? reason.outcome {
      context.outcomes.add(failure)
    }
    context.log.closed(peer, countedReason, requests: exchange.requests)
  }

  // MARK: Ends

  private var hasUnreadInput: Bool { phase.interest.contains(.read) && transport.checkReadable() }

  private func extendDeadline() -> Bool {
    let isBusy = phase.isWriting ? lastPartialSend == context.now : isInRunQueue || hasUnreadInput
    guard isBusy, !hasExtraTime else { return false }
    since = since + (context.now + Self.extraTime - deadline)
    hasExtraTime = true
    return true
  }

  /// The client has shut down its sending side. A held request keeps waiting for its response.
  private func peerFinished() {
    opening.hasPeerFinished = true
    if phase.isHolding { enter(.holding(isHalfClosed: true)) }
    if phase == .handshakeQueued, !transport.hasSentServerHello { run(opening.abandon()) }
  }

  /// The socket has failed in both directions.
  private func handleSocketError() -> Step {
    switch phase {
    case .readingProxyHeader, .handshaking, .handshakeQueued: .close(opening.reasonWhenBroken())
    case .readingHead(.due): .close(.noData)
    case .holding: .close(.abandonedHold)
    case .lingering(let reason, _), .closed(let reason): .close(reason)
    case .readingHead, .writingResponse, .discardingBody: .close(.reset)
    }
  }
}
