import Glibc
import ProxyProtocol
import Redirect
import Serving
import Sys

/// One client's connection, and its connection to the node. A relay does not update the poller or
/// the timers itself. `RelayLoop` does that, from `interest(of:)` and `deadline`.
///
/// | phase | waits for | when its deadline passes, the relay |
/// |---|---|---|
/// | `proxyHeader` | the load balancer's header | closes |
/// | `firstByte` | the start of the client's own data | closes |
/// | `duplicate` | its deadline | tries again; closes as a loop after `--handshake-timeout` |
/// | `connecting` | the node to accept or fail | tries the next address, or is held |
/// | `held` | a new route, or the client's hangup | connects again; closes after `--hold` |
/// | `relaying` | both sides to close, or one to reset | closes, or flushes if it is retired |
/// | `flushing` | the node's last bytes to reach the client | closes |
///
/// A relay is *retired* when a failover or a stop ends it.
///
/// A relay is a *duplicate* while too many relays with the same first bytes await a response.
/// `RelayState.awaitingResponse` explains how that breaks a connection loop.
final class Relay {
  enum Side {
    case client, node

    var other: Side { self == .client ? .node : .client }
  }

  enum Phase: Equatable {
    case proxyHeader, firstByte, duplicate, connecting, held, relaying
    case flushing(RelayEnd)
    case closed
  }

  /// How long a stop waits for a client's first byte.
  private static let firstByteTimeInStop = Duration.seconds(1)

  private(set) var phase = Phase.proxyHeader
  let client: RelaySocket
  let peerAddress: SocketAddress
  /// The client's address from the PROXY header, or else `peerAddress`.
  private(set) var clientAddress: SocketAddress
  let openedAt: MonotonicTime
  /// Why the client was refused, if the `RelayEnd` does not say enough; otherwise nil.
  private(set) var failure: Outcome?

  private let context: RelayContext
  private var headerReader = ProxyHeaderReader()
  private var dialer: Dialer
  /// The two byte streams; nil until the node has accepted the connection.
  private var streams: Streams?
  private var retirement = Retirement()
  private var isTLS = false
  /// How many bytes have arrived so far, if they are too few to tell whether they begin a PROXY
  /// header.
  private var undecidedBytes = 0
  /// The start of the phase.
  private var since: MonotonicTime
  /// The node, as discovery lists it.
  private var target: RedirectTarget?
  /// The hash of the client's first bytes. Many relays with one hash suggest a connection loop (see
  /// `RelayState.awaitingResponse`). Nil for plain HTTP, and once the node responds or the relay is
  /// held.
  private var fingerprint: Int?
  private var hasClientPermit = false

  init(_ socket: consuming StreamSocket, from address: SocketAddress, _ context: RelayContext) {
    self.context = context
    client = RelaySocket(socket)
    peerAddress = address
    clientAddress = address
    dialer = Dialer(context)
    openedAt = context.now
    since = context.now
    if context.settings.inbound.isOff { admit() }
  }

  // MARK: What its loop reads

  var node: RelaySocket? { dialer.node }
  var nodeAddress: SocketAddress? { dialer.address }
  var bytesToNode: Int { streams?.toNode.bytes ?? 0 }
  var bytesToClient: Int { streams?.toClient.bytes ?? 0 }

  var hasInput: Bool {
    if client.socket.unreadBytes > 0 { return true }
    guard let node else { return false }
    return node.socket.unreadBytes > 0
  }

  /// The relay's state in the metrics; nil once the relay is closed.
  var countedState: RelayCounts.State? {
    switch phase {
    case .proxyHeader, .firstByte, .duplicate, .connecting: .connecting
    case .held: .held
    case .relaying, .flushing: .relaying
    case .closed: nil
    }
  }

  /// The time of the last traffic; nil if a stream is blocked, or the client waits for the node.
  var quietSince: MonotonicTime? {
    if phase == .proxyHeader || phase == .firstByte { return since }
    guard phase == .relaying, streams?.isBlocked == false else { return nil }
    return streams?.activity.quietSince
  }

  /// The events that one side's socket waits for; nil if it must not be polled.
  func interest(of side: Side) -> Interest? {
    switch (phase, side) {
    case (.relaying, _): streams?.interest(of: side, withholdsRequests: withholdsRequests)
    case (.proxyHeader, .client): [.read, .hangup]
    case (.firstByte, .client): .read
    case (.duplicate, .client), (.held, .client): .hangup
    case (.connecting, .client): []
    case (.connecting, .node): .write
    case (.flushing, .client): streams?.flushInterest
    case (_, .node), (.closed, _): nil
    }
  }

  var deadline: MonotonicTime {
    var earliest = phaseEnd
    guard phase == .relaying else { return earliest }
    if let retirementTime { earliest = min(earliest, retirementTime) }
    return streams?.deadline(before: earliest) ?? earliest
  }

  private var phaseEnd: MonotonicTime {
    let lastTraffic = streams?.activity.lastTraffic ?? since
    return switch phase {
    case .proxyHeader, .closed: since + context.settings.proxyHeaderTimeout
    case .firstByte where context.stop != nil: since + Self.firstByteTimeInStop
    case .firstByte: since + context.settings.handshakeTimeout
    case .duplicate: since + Dialer.retryInterval
    case .connecting: since + context.settings.connectTimeout
    case .held where context.routes.route == nil || context.routes.destination.isSuspect:
      dialer.holdEnd
    case .held: min(dialer.holdEnd, since + Dialer.retryInterval)
    case .relaying where streams?.toClient.state != .finished:
      lastTraffic + context.settings.idleTimeout
    case .relaying, .flushing:
      max(since, lastTraffic) + min(context.settings.lingerTimeout, context.settings.idleTimeout)
    }
  }

  // MARK: Events

  func handle(_ event: PollEvent, on side: Side) {
    switch (phase, side) {
    case (.relaying, _):
      if event.isReadable || event.isBroken { pump(from: side, isBroken: event.isBroken) }
      if event.isWritable { pump(from: side.other) }
    case (.proxyHeader, _): readProxyHeader(isLast: event.isHangup)
    case (.firstByte, _): readFirstBytes()
    case (.connecting, .node): finishConnect()
    case (_, .node), (.closed, _): break
    case (_, .client) where event.isBroken: close(.clientReset)
    case (.duplicate, .client), (.connecting, .client), (.held, .client):
      if event.isHangup { close(.abandonedHold) }
    case (.flushing, .client): flush()
    }
  }

  func expire() {
    retireIfDue()
    guard phaseEnd <= context.now else { return }
    switch phase {
    case .proxyHeader: close(.proxyHeader)
    case .firstByte: close(context.stop == nil ? .handshakeTimeout : .shutdown)
    case .duplicate: readFirstBytes()
    case .connecting: redial(after: SystemError("connect", code: ETIMEDOUT))
    case .held: redial()
    case .relaying: close(.idleTimeout, resets: streams?.isUnfinished == true)
    case .flushing(let end): close(end, resets: true)
    case .closed: break
    }
  }

  func routesChanged() {
    let route = context.routes.route
    let isCurrent = route?.addresses.contains { $0 == nodeAddress } ?? false
    switch phase {
    case .connecting where !isCurrent, .held: redial()
    case .relaying where isCurrent:
      target = route?.target
      retirement.failover = nil
      node?.keepalive = .usual
    case .relaying: beginFailover()
    default: break
    }
  }

  func beginStop() {
    guard phase == .relaying, let stop = context.stop else { return }
    retirement.stop = stop
    measureRoundTripTime()
  }

  func forceClose() {
    retireIfDue()
    let isUnused = (phase == .proxyHeader || phase == .firstByte) && !hasInput
    close(isUnused ? .shutdown : .shutdownTimeout, resets: !isUnused)
  }

  // MARK: Reaching the node

  private func readProxyHeader(isLast: Bool) {
    guard let parser = context.settings.inbound.parser else { return close(.internalError) }
    // Refuse an untrusted peer only once it sends something: a TCP health check may come from
    // anywhere.
    if context.settings.inbound.refuses(peerAddress) {
      guard hasInput else {
        if isLast { close(.noData) }
        return
      }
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

  /// Dials the node once the client has sent something, so a TCP health check never reaches Vault.
  private func readFirstBytes() {
    let (result, opening) = context.buffers.withScratch(atLeast: Opening.length) { block in
      (client.socket.peek(into: &block), Opening(block.span))
    }
    if result == .wouldBlock { return }
    guard case .bytes(let count) = result else { return close(.noData) }
    switch opening.proxySignature {
    case .present: return refuseProxyHeader()
    case .undecided: return waitForMoreBytes(than: count)
    case .absent: if undecidedBytes > 0 { try? client.socket.setReceiveLowWater(1) }
    }
    if let key = opening.fingerprint {
      let hasPermit = context.shared.awaitingResponse.tryAcquire(key)
      guard hasPermit else { return waitAsDuplicate() }
      fingerprint = key
    }
    isTLS = opening.isTLS
    follow(dialer.start())
  }

  /// Refuses a client that sends an unexpected PROXY header. A node that trusts this redirector
  /// would believe that header, so the client could claim any address.
  private func refuseProxyHeader() {
    let reason = "an unexpected PROXY header, or the active node's address leads back to this port"
    context.warn(
      .proxyHeaderRefused, "passthrough connection refused",
      ["reason": "\(reason)", "peer": "\(peerAddress)"])
    failure = .unexpectedProxyHeader
    close(.proxyHeader)
  }

  /// Waits for more than `count` bytes, because these are too few to rule out a PROXY header.
  ///
  /// The bytes were only peeked at, so they would wake the event loop again and again. Raising the
  /// low-water mark prevents that. A wakeup without a new byte then means that the stream has
  /// ended, or has TCP urgent data, which a peek cannot read past. So the relay closes.
  private func waitForMoreBytes(than count: Int) {
    guard count > undecidedBytes else { return close(.proxyHeader) }
    undecidedBytes = count
    try? client.socket.setReceiveLowWater(count + 1)
  }

  private func waitAsDuplicate() {
    guard context.now - openedAt >= context.settings.handshakeTimeout else {
      return enter(.duplicate)
    }
    context.warn(
      .passthroughLoop, "the active node's address seems to lead back to the passthrough port",
      ["address": "\(context.routes.route?.target.authority ?? "")"])
    close(.loop, resets: true)
  }

  /// Dials again after a wait, unless the client has hung up meanwhile. That client believes that
  /// its request has failed, so the request must not reach a node.
  private func redial(after error: SystemError? = nil) {
    if client.socket.hasPeerFinished {
      close(.abandonedHold)
    } else if let error {
      follow(dialer.fail(error))
    } else {
      follow(dialer.start())
    }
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
    guard let key = fingerprint else { return }
    context.shared.awaitingResponse.release(key)
    fingerprint = nil
  }

  private func finishConnect() {
    let header = context.settings.outbound?.header(
      from: clientAddress, to: client.socket.localAddress)
    do {
      let isConnected = try dialer.finish(header: header)
      guard isConnected, let node else { return }
      streams = Streams(client: client, node: node, isTLS: isTLS, context)
    } catch {
      return follow(dialer.fail(error))
    }
    target = context.routes.route?.target
    retirement = Retirement()
    enter(.relaying)
    beginStop()
    pump(from: .client)
  }

  // MARK: Relaying

  private func pump(from side: Side, isBroken: Bool = false) {
    guard phase == .relaying else { return }
    if side == .client, withholdsRequests {
      if isBroken { close(.clientReset, resets: true) }
      return
    }
    let end = streams?.pump(from: side, isBroken: isBroken)
    if streams?.activity.lastSender == .node { releaseFingerprint() }
    guard let end else { return }
    let isRejected = streams?.isRejectedByNode == true
    switch end {
    case .orderly: close(isRejected ? .nodeClosed : .completed)
    case .reset(by: .client): close(isRejected ? .nodeClosed : .clientReset, resets: true)
    case .reset(by: .node) where streams?.isUnused == true:
      streams?.prepareClose(resets: false)
      streams = nil
      follow(dialer.fail(SystemError("recv", code: ECONNRESET)))
    case .reset(by: .node): close(.nodeReset, resets: true)
    }
  }

  // MARK: Failover and stop

  private var withholdsRequests: Bool {
    guard retirement.isPending, let streams else { return false }
    return retirement.withholdsRequests(streams.activity, now: context.now)
  }

  private var retirementTime: MonotonicTime? {
    guard retirement.isPending, let streams else { return nil }
    return retirement.closeTime(streams.activity, isBlocked: streams.isBlocked)
  }

  /// Updates `retirement.failover`, now that new connections no longer go to this relay's node.
  private func beginFailover() {
    let routes = context.routes
    let newTarget = routes.destination.node?.target
    let hasSuccessor = routes.route != nil || (newTarget != nil && newTarget != target)
    let state = target.flatMap { routes.states[$0.authority] }
    let failover = Failover(
      state: state, hasSuccessor: hasSuccessor, after: retirement.failover, now: context.now)
    // If the node is unreachable, send TCP keepalives each second. A dead host does not answer
    // them, so the connection ends. The host of a stopping Vault still answers, so Vault can finish
    // its requests.
    node?.keepalive = state == .unreachable ? .fast : .usual
    guard failover != retirement.failover else { return }
    retirement.failover = failover
    measureRoundTripTime()
    retireIfDue()
  }

  private func measureRoundTripTime() {
    if let node { retirement.setRoundTripTime(node.socket.roundTripTime) }
  }

  private func retireIfDue() {
    // Forward pending bytes first, because new traffic may postpone `retirementTime`.
    pump(from: .node)
    pump(from: .client)
    guard phase == .relaying, let retirementTime, retirementTime <= context.now else { return }
    streams?.beginFlush()
    enter(.flushing(retirement.failover == nil ? .shutdown : .nodeChanged))
    flush()
  }

  private func flush() {
    guard case .flushing(let end) = phase else { return }
    switch streams?.flush() {
    case .orderly: close(end)
    case .reset: close(end, resets: true)
    case nil: break
    }
  }

  // MARK: Phases

  private func enter(_ next: Phase) {
    phase = next
    since = context.now
  }

  /// The sockets close when the loop releases this object.
  ///
  /// - Parameter resets: whether to reset the connections. An orderly close would hide from the
  ///   peers that their streams were truncated.
  func close(_ end: RelayEnd, resets: Bool = false) {
    guard phase != .closed else { return }
    phase = .closed
    dialer.endHold(isAbandoned: end == .abandonedHold || end == .clientReset)
    releaseFingerprint()
    if hasClientPermit { context.shared.limits.connectionsPerClient.release(clientAddress) }
    if let streams {
      streams.prepareClose(resets: resets)
    } else {
      client.prepareClose(resets: resets)
    }
    context.closed(self, end)
  }
}
