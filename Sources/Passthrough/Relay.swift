import Glibc
import ProxyProtocol
import Redirect
import Serving
import Sys

/// One client's connection, and its connection to the node. It changes only its own state; its loop
/// then polls its `interests` and sets its `deadline`.
///
/// | phase | ends with | at its deadline |
/// |---|---|---|
/// | `proxyHeader` | the load balancer's header | closed |
/// | `firstByte` | the client sends something | closed |
/// | `duplicate` | – | tries again; closed as a loop after `--handshake-timeout` |
/// | `connecting` | the node accepts, or fails | tries the next address, or is held |
/// | `held` | another route is published | connects again; closed after `--hold` |
/// | `relaying` | both sides have closed, or one resets | closed, or `flushing` if it is retired |
/// | `flushing` | the client has what the node had sent | closed |
final class Relay {
  typealias Side = Conversation.Side

  enum Phase: Equatable {
    case proxyHeader, firstByte, duplicate, connecting, held, relaying
    case flushing(RelayEnd)
    case closed
  }

  private(set) var phase = Phase.proxyHeader
  let client: RelaySocket
  let peerAddress: SocketAddress
  /// From the PROXY header, if there is one.
  private(set) var clientAddress: SocketAddress
  private(set) var toNode = Flow()
  private(set) var toClient = Flow()
  let openedAt: MonotonicTime
  /// Why it may not be served, where the `RelayEnd` is too coarse for that.
  private(set) var failure: Outcome?

  private let context: RelayContext
  private var headerReader = ProxyHeaderReader()
  private var dialer: Dialer
  private var conversation: Conversation
  /// The start of the phase.
  private var since: MonotonicTime
  /// The node, as discovery lists it.
  private var target: RedirectTarget?
  /// Set while that node is known not to be active.
  private var failover: Retirement?
  /// Its key in `RelayState.awaitingResponse`, until the node responds or it is held.
  private var fingerprint: Int?
  private var hasClientPermit = false
  /// The node has closed first, and without a byte.
  private var isRejectedByNode = false

  init(_ socket: consuming StreamSocket, from address: SocketAddress, _ context: RelayContext) {
    (client, peerAddress, clientAddress) = (RelaySocket(socket), address, address)
    (self.context, dialer, openedAt, since) = (context, Dialer(context), context.now, context.now)
    conversation = Conversation(isTLS: false, now: context.now)
    if context.settings.inbound.isOff { admit() }
  }

  // MARK: What its loop reads

  var node: RelaySocket? { dialer.node }
  var nodeAddress: SocketAddress? { dialer.address }
  var hasInput: Bool { client.socket.unreadBytes > 0 || node?.socket.unreadBytes ?? 0 > 0 }
  private var isBlocked: Bool { toNode.state == .blocked || toClient.state == .blocked }
  private var retirement: Retirement? { failover ?? (context.isStopping ? .stop : nil) }

  /// Nil once it is closed.
  var countedState: RelayCounts.State? {
    switch phase {
    case .proxyHeader, .firstByte, .duplicate, .connecting: .connecting
    case .held: .held
    case .relaying, .flushing: .relaying
    case .closed: nil
    }
  }

  /// Since when it has only been waiting for its client; nil if it is not.
  var idleSince: MonotonicTime? {
    if phase == .proxyHeader || phase == .firstByte { return since }
    let isIdle = phase == .relaying && conversation.lastSender == .node && !isBlocked
    return isIdle ? conversation.lastTraffic : nil
  }

  var interests: (client: Interest?, node: Interest?) {
    func interest(reading: Flow, writing: Flow) -> Interest? {
      var interest: Interest = reading.state == .reading ? .read : []
      if writing.state == .blocked { interest.insert(.write) }
      // Without any, a reset is still reported. But so is a socket that is shut down both ways, and
      // that without end.
      return interest.isEmpty && writing.state == .finished ? nil : interest
    }
    return switch phase {
    case .proxyHeader: ([.read, .hangup], nil)
    case .firstByte: (.read, nil)
    case .duplicate, .connecting, .held: ([], .write)
    case .relaying:
      (interest(reading: toNode, writing: toClient), interest(reading: toClient, writing: toNode))
    case .flushing:
      ([toNode.state == .finished ? [] : .read, toClient.state == .finished ? [] : .write], nil)
    case .closed: (nil, nil)
    }
  }

  var deadline: MonotonicTime {
    guard phase == .relaying else { return phaseEnd }
    let tuning = min(toNode.tuning.deadline ?? phaseEnd, toClient.tuning.deadline ?? phaseEnd)
    return min(
      phaseEnd, tuning, retirement?.closeTime(conversation, isBlocked: isBlocked) ?? tuning)
  }

  private var phaseEnd: MonotonicTime {
    switch phase {
    case .proxyHeader, .closed: since + context.settings.proxyHeaderTimeout
    case .firstByte:
      since + (context.isStopping ? Retirement.grace : context.settings.handshakeTimeout)
    case .duplicate: since + Dialer.retryInterval
    case .connecting: since + context.settings.connectTimeout
    case .held where context.routes.route == nil || context.routes.destination.isSuspect:
      dialer.holdEnd
    case .held: min(dialer.holdEnd, since + Dialer.retryInterval)
    case .relaying where toClient.state != .finished:
      conversation.lastTraffic + context.settings.idleTimeout
    case .relaying, .flushing:
      max(since, conversation.lastTraffic)
        + min(context.settings.lingerTimeout, context.settings.idleTimeout)
    }
  }

  // MARK: Events

  func handle(_ event: PollEvent, on side: Side) {
    switch (phase, side) {
    case (.proxyHeader, _): readProxyHeader(isLast: event.isHangup)
    case (.firstByte, _): readFirstBytes()
    case (.connecting, .node): finishConnect()
    case (.duplicate, .client), (.connecting, .client), (.held, .client), (.flushing, .client):
      if event.isBroken { close(.clientReset) } else { flush() }
    case (.relaying, _):
      if side == .client, let retirement, isNextRequest {
        return retire(retirement == .stop ? .requestRefused : .nodeChanged)
      }
      if event.isReadable || event.isBroken { pump(from: side, isBroken: event.isBroken) }
      if event.isWritable { pump(from: side.other) }
    case (_, .node), (.closed, _): break
    }
  }

  private var isNextRequest: Bool {
    !isBlocked && node?.socket.unreadBytes == 0
      && conversation.isNextRequest(bytes: client.socket.unreadBytes, now: context.now)
  }

  func expire() {
    if phase == .relaying {
      // Bytes that have just arrived mean that it is not quiet after all.
      for side in retirement != nil && isNextRequest ? [.node] : [Side.client, .node] {
        pump(from: side)
      }
      retireIfDue()
    }
    guard phaseEnd <= context.now else { return }
    switch phase {
    case .proxyHeader: close(.proxyHeader)
    case .firstByte: close(context.isStopping ? .shutdown : .handshakeTimeout)
    case .duplicate: readFirstBytes()
    case .connecting: follow(dialer.fail(SystemError("connect", code: ETIMEDOUT)))
    case .held: follow(dialer.start())
    case .relaying: close(.idleTimeout, resets: isBlocked || toNode.state != toClient.state)
    case .flushing(let end): close(end, resets: true)
    case .closed: break
    }
  }

  func routesChanged() {
    let routes = context.routes
    let isCurrent = nodeAddress.flatMap { routes.route?.addresses.contains($0) } ?? false
    switch phase {
    case .connecting where !isCurrent, .held: follow(dialer.start())
    case .relaying where isCurrent: (target, failover) = (routes.route?.target, nil)
    case .relaying:
      let hasSuccessor = routes.route != nil || routes.destination.node?.target ?? target != target
      let state = target.flatMap { routes.states[$0.authority] }
      let new = Retirement(state, hasSuccessor: hasSuccessor, conversation, now: context.now)
      if failover == nil || new == .immediate { failover = new }
      retireIfDue()
    default: break
    }
  }

  func forceClose() {
    let isUnused = (phase == .proxyHeader || phase == .firstByte) && !hasInput
    close(isUnused ? .shutdown : .shutdownTimeout, resets: !isUnused)
  }

  // MARK: Reaching the node

  private func readProxyHeader(isLast: Bool) {
    guard let parser = context.settings.inbound.parser else { return close(.internalError) }
    // Only once it has sent something: a TCP health check may come from anywhere.
    if context.settings.inbound.refuses(peerAddress) {
      guard hasInput else { return isLast ? close(.noData) : () }
      context.proxyHeaderRefused(nil, from: peerAddress)
      failure = .untrustedProxySource
      return close(.proxyHeader)
    }
    switch headerReader.read(client.socket, context.buffers, parser) {
    case (_, .complete(let header, _)?):
      clientAddress = header.source ?? peerAddress
      admit()
    case (_, .failed(let error)?):
      context.proxyHeaderRefused(error, from: peerAddress)
      failure = .missingProxyHeader
      close(.proxyHeader)
    case (.wouldBlock, nil): break
    case (_, .incomplete?): if isLast { close(.proxyHeader) }
    case (_, nil): close(.noData)
    }
  }

  private func admit() {
    hasClientPermit = context.shared.limits.connectionsPerClient.tryAcquire(clientAddress)
    guard hasClientPermit else { return close(.addressLimit) }
    enter(.firstByte)
    readFirstBytes()
  }

  /// The node gets no connection before this, so a TCP health check never reaches it.
  private func readFirstBytes() {
    let (result, opening) = context.buffers.withScratch(atLeast: 64) { block in
      (client.socket.peek(into: &block), Opening(block.span))
    }
    guard case .bytes = result else { return result == .wouldBlock ? () : close(.noData) }
    if context.shared.awaitingResponse.tryAcquire(opening.fingerprint) {
      fingerprint = opening.fingerprint
      if opening.isProxied { failure = .unexpectedProxyHeader }
      conversation = Conversation(isTLS: opening.isTLS, now: context.now)
      return follow(dialer.start())
    }
    guard context.now - openedAt >= context.settings.handshakeTimeout else {
      return enter(.duplicate)
    }
    context.warn(
      .passthroughLoop, "the active node's address seems to lead back to the passthrough port",
      ["address": "\(context.routes.route?.target.authority ?? "")"])
    close(.loop, resets: true)
  }

  private func follow(_ progress: Dialer.Progress) {
    switch progress {
    case .connecting: enter(.connecting)
    case .held:
      releaseFingerprint()
      enter(.held)
    case .failed(let end): close(end)
    }
  }

  private func releaseFingerprint() {
    if let key = fingerprint.take() { context.shared.awaitingResponse.release(key) }
  }

  private func finishConnect() {
    let header = context.settings.outbound?.header(
      from: clientAddress, to: client.socket.localAddress)
    do { guard try dialer.finish(header: header) else { return } } catch {
      return follow(dialer.fail(error))
    }
    target = context.routes.route?.target
    enter(.relaying)
    pump(from: .client)
  }

  // MARK: Relaying

  /// - Parameter isBroken: `side` has reset the connection. What it had sent before is still
  ///   relayed, since that may be an error response.
  private func pump(from side: Side, isBroken: Bool = false) {
    guard phase == .relaying, let node else { return }
    let (failure, hasEnded) = transfer(from: side, node, isBroken: isBroken)
    if isBroken || failure == .source {
      if side == .node, toNode.bytes + toClient.bytes == 0 {
        (toNode, toClient) = (Flow(), Flow())
        return follow(dialer.fail(SystemError("recv", code: ECONNRESET)))
      }
      return close(
        side == .node ? .nodeReset : isRejectedByNode ? .nodeClosed : .clientReset, resets: true)
    }
    if failure == .destination { return pump(from: side.other, isBroken: true) }
    if toNode.state == .finished, toClient.state == .finished {
      return close(isRejectedByNode ? .nodeClosed : .completed)
    }
    guard hasEnded else { return }
    if side == .node, toClient.bytes == 0 { isRejectedByNode = true }
    // Whoever sends the first FIN keeps its port for a minute, in TIME_WAIT.
    if side == .client, conversation.isBetweenRequests, !isBlocked, !hasInput, node.socket.isFlushed
    {
      node.socket.resetOnClose()
      return close(.completed)
    }
    (side == .client ? node : client).socket.shutdownWriting()
  }

  /// - Returns: with whether the stream has ended in this call.
  private func transfer(from side: Side, _ node: RelaySocket, isBroken: Bool = false) -> (
    Flow.Failure?, hasEnded: Bool
  ) {
    let (source, destination) = side == .client ? (client, node) : (node, client)
    let before = side == .client ? toNode : toClient
    var flow = before
    let failure = flow.pump(from: source, to: destination, context.buffers, isBroken: isBroken)
    let count = flow.bytes - before.bytes
    if flow.tuning.update(
      bytes: count, isBlocked: flow.state == .blocked, permits: context.shared.autotuned,
      now: context.now)
    {
      let sizes = flow.tuning.mode == .fixed ? PassthroughSettings.fixedBuffers : nil
      source.socket.setReceiveBuffer(sizes?.receiveBytes)
      destination.socket.setSendBuffer(sizes?.sendBytes)
    }
    if side == .client { toNode = flow } else { toClient = flow }
    let hasEnded = flow.state == .finished && before.state != .finished
    if count > 0 || (hasEnded && side == .node) {
      context.counts.events.add(side == .client ? .bytesToNode : .bytesToClient, count)
      conversation.record(bytes: count, from: side, now: context.now)
      if side == .node { releaseFingerprint() }
      if side == .node, count > 0 {
        context.outcomes.add(before.bytes == 0 ? .served : .servedAgain)
      }
    }
    return (failure, hasEnded)
  }

  private func retireIfDue() {
    guard phase == .relaying, let time = retirement?.closeTime(conversation, isBlocked: isBlocked),
      time <= context.now
    else { return }
    retire(failover == nil ? .shutdown : .nodeChanged)
  }

  /// Forwards nothing more to the node, and ends after what the node has sent so far.
  private func retire(_ end: RelayEnd) {
    toClient.limit = toClient.bytes + (node?.socket.unreadBytes ?? 0)
    enter(.flushing(end))
    flush()
  }

  /// It lingers while the kernel has unsent bytes: input after a close would make it drop them.
  private func flush() {
    guard case .flushing(let end) = phase, let node else { return }
    let (failure, hasEnded) = transfer(from: .node, node)
    if failure != nil { return close(end, resets: true) }
    if hasEnded { client.socket.shutdownWriting() }
    if client.socket.discard(1 << 20) == .endOfStream { toNode.finish() }
    if toClient.state == .finished, toNode.state == .finished || client.socket.isFlushed {
      close(end)
    }
  }

  private func enter(_ new: Phase) { (phase, since) = (new, context.now) }

  /// The sockets close when the loop releases this object.
  ///
  /// - Parameter resets: the streams are truncated, which an orderly close would hide from the peers.
  func close(_ end: RelayEnd, resets: Bool = false) {
    guard exchange(&phase, with: .closed) != .closed else { return }
    let shared = context.shared
    dialer.releaseHold()
    toNode.tuning.release(shared.autotuned)
    toClient.tuning.release(shared.autotuned)
    releaseFingerprint()
    if hasClientPermit { shared.limits.connectionsPerClient.release(clientAddress) }
    for (peer, incoming) in [(client, toClient), (node, toNode)] {
      // A reset would discard the rest of a complete stream. The kernel sends that, but not for ever.
      if resets, incoming.state != .finished {
        peer?.socket.resetOnClose()
      } else {
        peer?.socket.limitLinger(to: Timeout(seconds: 60))
      }
    }
    context.closed(self, end)
  }
}

/// What the first bytes of a connection show.
private struct Opening {
  let isTLS: Bool
  let isProxied: Bool
  /// The same each time that these bytes pass. A ClientHello has random bytes among its first 64.
  /// Of a PROXY header only the signature counts, because each hop adds another one.
  let fingerprint: Int

  init(_ bytes: Span<UInt8>) {
    let start = bytes.indices.prefix(64).map { bytes[$0] }
    isProxied = ProxyHeaderParser.hasSignature(bytes)
    (isTLS, fingerprint) = (start.first == 0x16, isProxied ? 0 : start.hashValue)
  }
}
