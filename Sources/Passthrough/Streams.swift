import Serving
import Sys
import Telemetry

/// The two byte streams of a relay that has reached its node, and how their ends are passed on.
///
/// It is a class because `RelayLoop` reads it several times for each event, and each read would
/// copy a struct.
final class Streams {
  /// How the client or the node has ended a relay.
  enum End {
    case orderly
    case reset(by: Relay.Side)
  }

  /// How long a node has to react to a client's close_notify.
  private static let closeNotifyTime = Duration.seconds(1)

  private(set) var toNode = Flow()
  private(set) var toClient = Flow()
  private(set) var activity: Activity
  /// The node has closed first, and without sending a byte.
  private(set) var isRejectedByNode = false
  /// When to pass the client's FIN on to the node; nil unless `handleClientFIN` has delayed it.
  private var delayedFIN: MonotonicTime?
  private let client: RelaySocket
  private let node: RelaySocket
  private let context: RelayContext

  init(client: RelaySocket, node: RelaySocket, isTLS: Bool, _ context: RelayContext) {
    self.client = client
    self.node = node
    self.context = context
    activity = Activity(isTLS: isTLS, connectedAt: context.now)
  }

  var isBlocked: Bool { toNode.state == .blocked || toClient.state == .blocked }
  /// Nothing was relayed, so another node can still get the whole stream.
  var isUnused: Bool { toNode.bytes == 0 && toClient.bytes == 0 }
  /// A close at this point would cut off one of the streams.
  var isUnfinished: Bool { isBlocked || toNode.state != toClient.state }

  /// When to call `pump` even without traffic, or `limit` if that is earlier.
  func deadline(before limit: MonotonicTime) -> MonotonicTime {
    var earliest = limit
    if let delayedFIN { earliest = min(earliest, delayedFIN) }
    if let periodEnd = toNode.tuning.deadline { earliest = min(earliest, periodEnd) }
    if let periodEnd = toClient.tuning.deadline { earliest = min(earliest, periodEnd) }
    return earliest
  }

  /// The events that one side's socket waits for; nil if it must not be polled.
  func interest(of side: Relay.Side, withholdsRequests: Bool) -> Interest? {
    let outgoing = side == .client ? toNode.state : toClient.state
    let incoming = side == .client ? toClient.state : toNode.state
    var interest: Interest = []
    if outgoing == .reading { interest.insert(.read) }
    if incoming == .blocked { interest.insert(.write) }
    if withholdsRequests { interest.remove(side == .client ? .read : .write) }
    // A socket with no interest normally stays in the poller, so that epoll still reports a reset.
    // But remove it once the stream to its peer has ended. If the peer has closed too, epoll would
    // report the hangup endlessly.
    return interest.isEmpty && incoming == .finished ? nil : interest
  }

  // MARK: Relaying

  /// Relays what `side` has sent.
  ///
  /// - Parameter isBroken: `side` has reset the connection. What it had sent before is still
  ///   relayed, since that may be an error response.
  /// - Returns: nil while the relay goes on.
  func pump(from side: Relay.Side, isBroken: Bool) -> End? {
    let (failure, hasEnded) = transfer(from: side, isBroken: isBroken)
    if isBroken || failure == .source {
      // A client's reset during `delayedFIN` counts as an orderly end. The client has already
      // closed its socket. The node then sends a TLS close_notify, which the client's kernel
      // answers with a reset.
      guard side == .client, delayedFIN != nil else { return .reset(by: side) }
      node.socket.resetOnClose()
      return .orderly
    }
    if failure == .destination { return pump(from: side.other, isBroken: true) }
    if toNode.state == .finished, toClient.state == .finished { return .orderly }
    if let time = delayedFIN, time <= context.now {
      delayedFIN = nil
      node.socket.shutdownWriting()
    }
    guard hasEnded else { return nil }
    if side == .client { return handleClientFIN() }
    isRejectedByNode = toClient.bytes == 0
    client.socket.shutdownWriting()
    return nil
  }

  /// Handles the client's FIN, and tries to avoid sending the node a FIN first. The side that sends
  /// the first FIN keeps its port in TIME_WAIT for a minute. If that were the relay, a client that
  /// connects for each request could use up this host's ports. The first rule that applies decides:
  ///
  /// 1. If the node has sent last and nothing is in transit, reset the node's connection, which
  ///    leaves no TIME_WAIT. Any rest of the response is lost.
  /// 2. If the node has sent anything over TLS, delay the FIN.
  /// 3. Otherwise, pass the FIN on at once.
  private func handleClientFIN() -> End? {
    let isDrained = !isBlocked && node.socket.unreadBytes == 0 && node.socket.isFlushed
    if activity.lastSender == .node, isDrained {
      node.socket.resetOnClose()
      return .orderly
    }
    if activity.isTLS, toClient.bytes > 0 {
      // The client's last bytes were probably a TLS close_notify, which makes the node close first.
      delayedFIN = context.now + Self.closeNotifyTime
    } else {
      node.socket.shutdownWriting()
    }
    return nil
  }

  /// - Returns: the socket that has failed, if any, and whether the stream has ended in this call.
  private func transfer(from side: Relay.Side, isBroken: Bool)
    -> (Flow.Failure?, hasEnded: Bool)
  {
    let source = side == .client ? client : node
    let destination = side == .client ? node : client
    let before = side == .client ? toNode : toClient
    var flow = before
    let failure = flow.pump(from: source, to: destination, context.buffers, isBroken: isBroken)
    let count = flow.bytes - before.bytes
    tuneBuffers(of: &flow, from: source, to: destination, bytes: count)
    if side == .client { toNode = flow } else { toClient = flow }

    let hasEnded = flow.state == .finished && before.state != .finished
    if count > 0 || (hasEnded && side == .node) {
      activity.record(from: side, now: context.now)
    }
    if count > 0 {
      context.counts.events.add(side == .client ? .bytesToNode : .bytesToClient, count)
      if side == .node { context.outcomes.add(before.bytes == 0 ? .served : .servedAgain) }
    }
    return (failure, hasEnded)
  }

  private func tuneBuffers(
    of flow: inout Flow, from source: RelaySocket, to destination: RelaySocket, bytes: Int
  ) {
    let budget = context.shared.bufferBudget
    let newMode = flow.tuning.update(
      bytes: bytes, isBlocked: flow.state == .blocked, budget, now: context.now)
    switch newMode {
    case .autotuned:
      source.socket.autotuneReceiveBuffer()
      destination.socket.setSendBuffer(nil)
    case .fixed:
      let fixed = PassthroughSettings.fixedBuffers
      let receiveBytes = source.socket.freezeReceiveBuffer(atLeast: fixed.receiveBytes)
      flow.tuning.charge(receiveBytes: receiveBytes, to: budget)
      destination.socket.setSendBuffer(fixed.sendBytes)
    case .initial, nil: break
    }
  }

  // MARK: Closing

  /// Ends the stream to the client after what the node has sent so far.
  func beginFlush() {
    toClient.limit = toClient.bytes + node.socket.unreadBytes
  }

  var flushInterest: Interest {
    var interest: Interest = []
    if toNode.state != .finished { interest.insert(.read) }
    if toClient.state != .finished { interest.insert(.write) }
    return interest
  }

  /// Sends the remaining bytes to the client, and discards the client's input.
  ///
  /// Returns nil while closing could lose bytes: if the client sends more after the close, our
  /// kernel drops the bytes that it has not yet sent. So closing is safe once everything is
  /// written, and either the kernel has sent it all or the client has ended its input.
  func flush() -> End? {
    let (failure, hasEnded) = transfer(from: .node, isBroken: false)
    if let failure { return .reset(by: failure == .source ? .node : .client) }
    if hasEnded { client.socket.shutdownWriting() }
    let input = client.socket.discard(1 << 20)
    if input == .endOfStream { toNode.finish() }
    guard toClient.state == .finished else { return nil }
    return toNode.state == .finished || client.socket.isFlushed ? .orderly : nil
  }

  /// Returns the buffers to the budget, and sets how the sockets will close.
  func prepareClose(resets: Bool) {
    toNode.tuning.release(context.shared.bufferBudget)
    toClient.tuning.release(context.shared.bufferBudget)
    // Do not reset a socket whose stream is complete: that would discard its unsent bytes.
    client.prepareClose(resets: resets && toClient.state != .finished)
    node.prepareClose(resets: resets && toNode.state != .finished)
  }
}
