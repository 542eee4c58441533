import ProxyProtocol
import Serving
import Sys
import TLS

/// A connection before its first request: the PROXY header, the limits for each client, and the TLS
/// handshake.
struct HandshakeStage {
  private let transport: Transport
  private let peer: PeerInfo
  let service: HTTPService
  private let context: ConnectionContext

  /// The client has shut down its sending side.
  var hasPeerFinished = false
  /// Whether the connection counts against `connectionsPerClient`.
  private(set) var isConnectionCounted = false
  private(set) var isHandshakeCounted = false
  /// When the connection was accepted or, if it has a PROXY header, when that was read.
  private var started: MonotonicTime
  private var queuedSince: MonotonicTime?

  init(
    _ transport: Transport, _ peer: PeerInfo, _ service: HTTPService, _ context: ConnectionContext
  ) {
    self.transport = transport
    self.peer = peer
    self.service = service
    self.context = context
    started = context.now
  }

  mutating func start() -> Step {
    // If a PROXY header is expected, check the per-client limit later: the header names the client.
    !service.listener.proxyProtocol.isOff || admit() ? .wait : .close(.addressLimit)
  }

  private mutating func admit() -> Bool {
    started = context.now
    peer.clientClass = context.capacity.rates.classify(peer.client, now: context.now)
    isConnectionCounted = context.capacity.connectionsPerClient.tryAcquire(peer.client)
    return isConnectionCounted
  }

  /// Releases the per-client limits of a closed connection.
  mutating func release(wasQueued: Bool) {
    if wasQueued, !transport.hasSentServerHello { context.counts.handshakeWaits.add(timeInQueue) }
    if isConnectionCounted { context.capacity.connectionsPerClient.release(peer.client) }
    isConnectionCounted = false
    endHandshake()
  }

  // MARK: PROXY header

  mutating func readProxyHeader() -> Step {
    guard let parser = service.listener.proxyProtocol.parser else {
      context.buffers.faults.report("a PROXY header is read where none is expected")
      return .wait
    }
    // Refuse a peer that may not send a PROXY header, but only once it has sent something. A TCP
    // health check sends nothing, and may come from any address.
    if !transport.hasReceived, service.listener.proxyProtocol.refuses(peer.address) {
      guard transport.hasUnreadBytes else { return hasPeerFinished ? .close(.noData) : .wait }
      context.counts.events.add(.refusedProxySource)
      context.log.proxySourceRefused(peer, now: context.now)
      peer.failure = .untrustedProxySource
      return .close(.proxyHeader)
    }
    let skipsHeader = service.listener.proxyProtocol.skipsHeader
    switch transport.readProxyHeader(parser) {
    case (.endOfStream, nil): return .close(.noData)
    case (.failed, nil): return .close(.reset)
    case (_, nil): return .wait
    case (_, .incomplete?): return hasPeerFinished ? .close(.endOfStream) : .wait
    case (_, .complete?) where skipsHeader: return proceedAfterProxyHeader()
    case (_, .failed(let error)?) where skipsHeader && error.isAbsence:
      return proceedAfterProxyHeader()
    case (_, .complete(let header, _)?):
      context.counts.proxyHeaders.add(ProxyHeaderKind(header))
      peer.proxiedClient = header.source
      peer.vpcEndpointID = header.vpcEndpointID
      return proceedAfterProxyHeader()
    case (_, .failed(let error)?):
      context.counts.proxyErrors.add(error)
      context.log.proxyHeaderRefused(error, peer, now: context.now)
      return .close(.proxyHeader)
    }
  }

  private mutating func proceedAfterProxyHeader() -> Step {
    guard admit() else { return .close(.addressLimit) }
    return .enter(service.listener.isTLS ? .handshaking : .readingHead(.due))
  }

  // MARK: TLS

  /// Queues the handshake once it has input. Later steps are queued like the ClientHello, because
  /// verifying a client's certificate can cost as much CPU time.
  mutating func joinQueue() -> Step {
    guard transport.isReadable else { return .wait }
    if !isHandshakeCounted {
      isHandshakeCounted = context.capacity.handshakesPerClient.tryAcquire(peer.client)
      if !isHandshakeCounted { return .close(.addressLimit) }
    }
    queuedSince = context.now
    return .enter(.handshakeQueued, then: .wait)
  }

  /// How long the handshake has been queued; zero if it is not queued.
  var timeInQueue: Duration { queuedSince.map { context.now - $0 } ?? .zero }

  /// Continues the handshake with the bytes that have arrived.
  ///
  /// - Parameter refusePlainHTTP: responds to a client that does not speak TLS.
  mutating func handshake(refusePlainHTTP: () -> Step) -> Step {
    let isHello = !transport.hasSentServerHello
    // Under overload, skip the handshake if the client has already disconnected. Ask the socket,
    // because the poller has not yet reported a client that left while in the kernel's backlog.
    if isHello, context.isOverloaded, transport.hasPeerFinished { return abandon() }
    if !transport.hasSession, !beginSession() { return .close(.handshakeFailed) }
    let progress = transport.handshake()
    if isHello, transport.hasSentServerHello { context.counts.handshakeWaits.add(timeInQueue) }
    queuedSince = nil
    switch progress {
    case .done:
      countSuccess()
      return .enter(.readingHead(.due))
    case .wantsRead: return .wait
    case .budgetSpent: return .proceed
    case .closed: return .close(reasonAtEndOfStream)
    case .failed(let failure):
      countFailure(failure)
      switch failure.reason {
      case .connectionReset: return .close(.reset)
      case .httpRequest:
        transport.fallBackToPlain()
        return refusePlainHTTP()
      // Linger if there is an alert to send, which tells the client why the handshake failed.
      default:
        return transport.unsentBytes > 0 ? .linger(.handshakeFailed) : .close(.handshakeFailed)
      }
    }
  }

  /// Closes a connection whose client has disconnected before its ClientHello was read.
  func abandon() -> Step {
    // A client that sent no ClientHello, such as a TCP health check, has abandoned no handshake.
    guard transport.hasUnreadBytes else { return .close(reasonAtEndOfStream) }
    return .close(wasKeptWaiting ? .abandonedHandshake : .endOfStream)
  }

  mutating func reasonWhenBroken() -> CloseReason {
    guard transport.hasSentServerHello else {
      if transport.hasUnreadBytes, wasKeptWaiting { return .abandonedHandshake }
      return transport.hasReceived || transport.hasUnreadBytes ? .reset : .noData
    }
    // A client that rejects our certificate sends an alert, and then resets the connection because
    // it has not read all our messages. Read the alert to learn the reason, unless the handshake
    // queue is congested.
    if context.isCongested { return .reset }
    transport.becomeReadable()
    switch transport.handshake() {
    case .failed(let failure):
      countFailure(failure)
      return failure.reason == .connectionReset ? .reset : .handshakeFailed
    case .done:
      countSuccess()
      return .reset
    case .budgetSpent: return .reset
    case .wantsRead, .closed: return .noData
    }
  }

  /// Whether overload may have delayed this handshake until the client gave up. If not, the client
  /// left for reasons of its own, as scanners do.
  private var wasKeptWaiting: Bool {
    context.isOverloaded || timeInQueue > context.limits.timeouts.handshakeDelayTarget
  }

  private var reasonAtEndOfStream: CloseReason { transport.hasReceived ? .endOfStream : .noData }

  private func beginSession() -> Bool {
    // Fetch the current `TLSContext` for each session. A cached one would keep a replaced private
    // key in memory until the worker's next handshake.
    guard case .tls(let contexts) = service.listener.security else { return false }
    do {
      try transport.beginSession(contexts.load(), now: context.now)
      return true
    } catch {
      context.log.connectionFailed("cannot create a TLS session; the connection was closed", error)
      return false
    }
  }

  private mutating func countSuccess() {
    endHandshake()
    guard let version = transport.tlsVersion else { return }
    context.counts.handshakes.add(HandshakeKind(version, isResumed: transport.isResumed))
    if let group = transport.group { context.counts.keyExchanges.add(group) }
    context.counts.handshakeDurations.add(context.now - started)
  }

  private mutating func countFailure(_ failure: TLSFailure) {
    endHandshake()
    context.counts.handshakeFailures.add(failure.reason)
    context.log.tlsFailed(failure, peer)
    peer.failure = failure.outcome
  }

  private mutating func endHandshake() {
    if isHandshakeCounted { context.capacity.handshakesPerClient.release(peer.client) }
    isHandshakeCounted = false
  }
}
