import Glibc
import ProxyProtocol
import Redirect
import Sys

/// One client's connection, and its connection to the node. It changes only its own state; its loop
/// then polls its `interests` and sets its `deadline`.
///
/// | phase | ends with | at its deadline |
/// |---|---|---|
/// | `proxyHeader` | the load balancer's header | closed |
/// | `connecting` | the node accepts, or fails | held |
/// | `held` | another route is published | connects again; closed after `--hold` |
/// | `relaying` | both sides have closed, or one resets | closed |
final class Relay {
  enum Side: UInt64 {
    case client, node

    var other: Side { self == .client ? .node : .client }
  }

  enum Phase: Equatable {
    case proxyHeader, connecting, held, relaying
    case closed(RelayEnd)
  }

  private(set) var phase = Phase.proxyHeader
  let client: Peer
  private(set) var node: Peer?
  let peerAddress: SocketAddress
  /// From the PROXY header, if there is one.
  private(set) var clientAddress: SocketAddress
  private(set) var nodeAddress: SocketAddress?
  private(set) var toNode = Flow()
  private(set) var toClient = Flow()
  let openedAt: MonotonicTime

  private let context: RelayContext
  private var headerReader = ProxyHeaderReader()
  /// The start of the phase; while relaying, the time of the last traffic.
  private var since: MonotonicTime
  /// `host:port` of the node as discovery lists it.
  private var target: String?
  private var lastSpeaker: Side?
  private var failedConnects = 0
  /// When it was first held.
  private var heldSince: MonotonicTime?
  private var hasHoldPermit = false
  private var hasClientPermit = false
  /// The client has closed its side before the relaying began.
  private var hasClientFinished = false
  /// Since when its node has not been the active one, and since when a drain or stop has applied.
  private var outdatedAt: MonotonicTime?
  private var drainingAt: MonotonicTime?

  init(_ socket: consuming StreamSocket, from address: SocketAddress, _ context: RelayContext) {
    client = Peer(socket)
    (peerAddress, clientAddress) = (address, address)
    self.context = context
    (openedAt, since) = (context.now, context.now)
    if context.settings.inbound.isOff {
      admit()
    } else if context.settings.inbound.refuses(address) {
      context.proxyHeaderRefused(nil, from: address)
      close(.proxyHeader)
    }
  }

  // MARK: What it waits for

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
    case .connecting, .held: (hasClientFinished ? [] : .hangup, .write)
    case .relaying:
      (interest(reading: toNode, writing: toClient), interest(reading: toClient, writing: toNode))
    case .closed: (nil, nil)
    }
  }

  var deadline: MonotonicTime { retirement.map { min($0.at, phaseEnd) } ?? phaseEnd }

  private var phaseEnd: MonotonicTime {
    let settings = context.settings
    switch phase {
    case .proxyHeader, .closed: return since + settings.proxyHeaderTimeout
    case .connecting: return since + settings.connectTimeout
    case .held:
      let mayRetry = context.route != nil && !context.destination.isSuspect
      return mayRetry ? min(holdEnd, since + settings.retryInterval) : holdEnd
    case .relaying:
      let isLingering = toClient.state == .finished
      return since
        + (isLingering ? min(settings.lingerTimeout, settings.idleTimeout) : settings.idleTimeout)
    }
  }

  private var holdEnd: MonotonicTime {
    let electionEnd = context.destination.electionEnd(after: context.settings.electionTime)
    return max((heldSince ?? context.now) + context.settings.hold, electionEnd ?? .zero)
  }

  /// Both directions are open, and neither has bytes that wait. A close then cuts no stream short.
  private var isAtRest: Bool { toNode.state == .reading && toClient.state == .reading }

  /// Nothing has been relayed, so the client cannot tell if it gets another connection to a node.
  private var isUntouched: Bool {
    lastSpeaker == nil && toNode.state != .finished && toClient.state != .finished
  }

  /// When it is closed because of a failover, a drain or a stop; nil if there is none.
  private var retirement: (at: MonotonicTime, isQuiet: Bool)? {
    guard let first = outdatedAt ?? drainingAt else { return nil }
    let start = min(first, drainingAt ?? first)
    let settings = context.settings
    let limit = start + settings.retireTime
    guard phase == .relaying, lastSpeaker != .client, isAtRest else { return (limit, false) }
    let quiet = since + quietTime
    return quiet < limit ? (quiet, true) : (limit, false)
  }

  /// The less the node can still do for the client, the sooner the client should reconnect.
  private var quietTime: Duration {
    if lastSpeaker == nil { return context.settings.firstByteTime }
    if let target, context.sealedNodes.contains(target) { return .zero }
    return context.route == nil ? context.settings.electionQuietTime : context.settings.quietTime
  }

  // MARK: Events

  func handle(_ event: PollEvent, on side: Side) {
    switch (phase, side) {
    case (.proxyHeader, _): readProxyHeader(isLast: event.isHangup)
    case (.connecting, .node): finishConnect()
    case (.connecting, .client), (.held, .client):
      guard event.isHangup || event.isBroken else { return }
      // After a half-close, a client can still read the response to what it has sent.
      hasClientFinished = true
      if client.socket.unreadBytes == 0 { return close(.noData) }
      if event.isBroken { close(.clientReset) }
    case (.relaying, _):
      if event.isReadable || event.isBroken { pump(from: side, isBroken: event.isBroken) }
      if event.isWritable { pump(from: side.other) }
      retireIfDue()
    case (.held, .node), (.closed, _): break
    }
  }

  func expire() {
    // Bytes that have just arrived mean that it is not quiet after all.
    if phase == .relaying { for side in [Side.client, .node] { pump(from: side) } }
    retireIfDue()
    guard phaseEnd <= context.now else { return }
    switch phase {
    case .proxyHeader: close(.proxyHeader)
    case .connecting: connectFailed(SystemError("connect", code: ETIMEDOUT))
    case .held where holdEnd <= context.now && !context.destination.isSuspect: holdOrClose()
    case .held: connect()
    case .relaying: close(.idleTimeout, resets: !isAtRest)
    case .closed: break
    }
  }

  private func retireIfDue() {
    guard let retirement, retirement.at <= context.now else { return }
    // A stop that cuts a transfer short has dropped a request, and the exit code says so.
    let shutdown: RelayEnd =
      context.isStopping && !retirement.isQuiet ? .shutdownTimeout : .shutdown
    close(outdatedAt == nil ? shutdown : .nodeChanged, resets: !retirement.isQuiet)
  }

  func routeChanged() {
    let isCurrent = nodeAddress.flatMap { context.route?.addresses.contains($0) } ?? false
    switch phase {
    case .proxyHeader, .closed: break
    case .connecting where isCurrent: break
    case .relaying where isCurrent: outdatedAt = nil
    case .relaying where !isUntouched: outdatedAt = outdatedAt ?? context.now
    case .connecting, .held, .relaying:
      failedConnects = 0
      connect()
    }
  }

  func setDraining(_ isDraining: Bool) {
    drainingAt = isDraining ? drainingAt ?? context.now : nil
  }

  // MARK: Reaching the node

  private func readProxyHeader(isLast: Bool) {
    guard let parser = context.settings.inbound.parser else { return close(.internalError) }
    switch headerReader.read(client.socket, context.buffers, parser) {
    case (_, .complete(let header, _)?):
      clientAddress = header.source ?? peerAddress
      admit()
    case (_, .failed(let error)?):
      context.proxyHeaderRefused(error, from: peerAddress)
      close(.proxyHeader)
    case (.wouldBlock, nil): break
    case (_, .incomplete?): if isLast { close(.proxyHeader) }
    case (_, nil): close(.noData)
    }
  }

  private func admit() {
    hasClientPermit = context.limits.connectionsPerClient.tryAcquire(clientAddress)
    if hasClientPermit { connect() } else { close(.addressLimit) }
  }

  private func connect() {
    (node, nodeAddress) = (nil, nil)
    guard let addresses = context.route?.addresses else { return holdOrClose() }
    if context.destination.isSuspect, hold() { return }
    let address = addresses[failedConnects % addresses.count]
    (nodeAddress, target) = (address, context.route?.target.authority)
    do {
      node = Peer(
        try StreamSocket(connectingTo: address, buffers: PassthroughSettings.socketBuffers))
      enter(.connecting)
    } catch {
      connectFailed(error)
    }
  }

  private func finishConnect() {
    guard let node else { return }
    do throws(SystemError) {
      // The event may be one of an earlier attempt.
      guard try node.socket.hasConnected() else { return }
      if let version = context.settings.outbound {
        let header = version.header(from: clientAddress, to: client.socket.localAddress)
        // An empty send buffer takes it whole.
        guard node.socket.send(header.span) == .bytes(header.count) else {
          throw SystemError("send", code: ECONNRESET)
        }
      }
    } catch {
      return connectFailed(error)
    }
    releaseHold()
    enter(.relaying)
    pump(from: .client)
  }

  private func connectFailed(_ error: SystemError) {
    if let nodeAddress { context.connectFailed(to: nodeAddress, error) }
    node = nil
    failedConnects += 1
    // Each of the node's addresses is tried once before the connection waits.
    if failedConnects < context.route?.addresses.count ?? 0 { connect() } else { holdOrClose() }
  }

  private func holdOrClose() {
    if hold() { return }
    close(
      holdEnd > context.now ? .holdLimit : context.route == nil ? .noActiveNode : .connectFailed)
  }

  /// - Returns: false if the hold is over or full.
  private func hold() -> Bool {
    guard holdEnd > context.now else { return false }
    hasHoldPermit = hasHoldPermit || context.limits.holds.tryAcquire()
    guard hasHoldPermit else { return false }
    if heldSince == nil { context.counts.events.add(.held) }
    heldSince = heldSince ?? context.now
    enter(.held)
    return true
  }

  private func releaseHold() {
    if exchange(&hasHoldPermit, with: false) { context.limits.holds.release() }
  }

  // MARK: Relaying

  /// - Parameter isBroken: `side` has reset the connection. What it had sent before is still
  ///   relayed, since that may be an error response.
  private func pump(from side: Side, isBroken: Bool = false) {
    guard phase == .relaying, let node else { return }
    let before = side == .client ? toNode : toClient
    var flow = before
    let (source, destination) = side == .client ? (client, node) : (node, client)
    let failure = flow.pump(from: source, to: destination, context.buffers, passesEnd: !isBroken)
    if side == .client { toNode = flow } else { toClient = flow }
    let count = flow.bytes - before.bytes
    if count > 0 {
      context.counts.events.add(side == .client ? .bytesToNode : .bytesToClient, count)
      lastSpeaker = side
    }
    if count > 0 || flow.state != before.state { since = context.now }
    if isBroken || failure == .source {
      if side == .node, isUntouched {
        toNode = Flow()
        return connectFailed(SystemError("recv", code: ECONNRESET))
      }
      close(side == .client ? .clientReset : .nodeReset, resets: true)
    } else if failure == .destination {
      pump(from: side.other, isBroken: true)
    } else if toNode.state == .finished, toClient.state == .finished {
      close(lastSpeaker == nil ? .noData : .completed)
    }
  }

  private func enter(_ new: Phase) { (phase, since) = (new, context.now) }

  /// The sockets close when the loop releases this object.
  ///
  /// - Parameter resets: the streams are cut short, which an orderly close would hide from the peers.
  func close(_ end: RelayEnd, resets: Bool = false) {
    if case .closed = phase { return }
    phase = .closed(end)
    releaseHold()
    if hasClientPermit { context.limits.connectionsPerClient.release(clientAddress) }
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
