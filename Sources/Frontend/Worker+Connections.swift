import Sys
import Telemetry

// What a worker does for its connections, from `open` to `remove`.

extension Worker {
  /// Creates the connection for an accepted socket. It gives back its place when it closes.
  func open(_ socket: consuming StreamSocket, peer: SocketAddress, listenerIndex: Int) {
    let listener = listeners[listenerIndex]
    let (slot, token) = connections.reserve()
    let number = socket.number
    // An accepted socket has the listening socket's filter, which would take memory.
    if state.busyConnectionWeight > 0 { SegmentFilter.remove(from: number) }
    let connection = Connection(
      socket, slot: slot, token: token, id: state.nextConnectionID(), listenerIndex: listenerIndex,
      peer: peer, phase: listener.firstPhase, since: now, buffers, limits)
    connections.insert(connection)
    // Behind a load balancer, only the PROXY header tells the client's address, so
    // `readProxyHeader` counts the connection later.
    let isAdmitted = !listener.proxyProtocol.isOff || admit(connection)
    connection.enter(connection.phase, since: now, self)
    control.counts.accepted.add(listener.name)
    control.counts.levels.set(.connections, to: connections.count)
    if listener.refusesHeader(from: peer) {
      control.counts.events.add(.refusedProxySource)
      connectionLog.refusedSource(peer, now: now)
      connection.close(self, .proxyHeader)
      return
    }
    guard isAdmitted else {
      connection.close(self, .addressLimit)
      return
    }
    do {
      try watch(number, connection.interest, token: token)
      connection.setDeadline(self)
    } catch {
      log.error(
        .connectionFailed, "cannot register a connection with epoll; closed it",
        metadata: ["reason": "\(error)"])
      connection.close(self, .reset)
    }
  }

  func watch(_ number: Int32, _ interest: Interest, token: UInt64) throws(SystemError) {
    try poller.add(number, interest, token: token)
  }

  func unwatch(_ number: Int32) {
    // This cannot fail, because the descriptor is registered.
    try? poller.remove(number)
  }

  /// Changes the events that a connection waits for.
  func register(_ connection: Connection, _ interest: Interest) {
    do {
      try poller.modify(connection.transport.number, interest, token: connection.token)
    } catch {
      log.error(
        .connectionFailed, "cannot register a connection with epoll; closed it",
        metadata: ["reason": "\(error)"])
      connection.close(self, .reset)
    }
  }

  /// Moves a connection to the list of its new phase, and updates the count of held requests.
  func move(
    _ connection: Connection, from old: SlotLists.List?, to new: SlotLists.List?
  ) {
    connections.move(connection, to: new)
    let (wasHeld, isHeld) = (old?.isHeld ?? false, new?.isHeld ?? false)
    if wasHeld == isHeld { return }
    if isHeld { control.counts.events.add(.hold) } else { admission.giveBackHold() }
    control.counts.levels.set(.heldRequests, to: connections.heldCount)
  }

  /// Counts and logs a bug of this program that closed this connection and no other.
  func report(_ fault: StaticString, _ connection: Connection) {
    control.counts.events.add(.internalError)
    connectionLog.report(fault, connection)
  }

  /// Removes a closed connection. Its socket closes at the end of the turn, with the last reference
  /// to the connection.
  func remove(_ connection: Connection, _ reason: CloseReason) {
    guard connections.remove(connection) else {
      return buffers.faults.report("a connection is removed twice")
    }
    deadlines.clear(connection.slot)
    if connection.isCounted { admission.connections.giveBack(connection.client) }
    connection.endHandshake(on: self)
    admission.giveBackPlace()
    control.counts.levels.set(.connections, to: connections.count)
    if reason == .overload || reason == .abandonedHandshake {
      connectionLog.sheds(control.counts, now: now)
      isStormy = true
    }
    control.counts.closed.add(reason)
    connectionLog.closed(connection, reason)
    acceptor.connectionClosed(self)
    guard reason == .noData else { return }
    let hasBegunTLS = connection.transport.hasAnsweredHello
    admission.healthCheckers.add(connection.client, isDoubtful: hasBegunTLS, now: now)
  }

  /// Gives the connection another turn, after those in the queue. A connection is queued only
  /// once, even if an expired deadline gives it a turn in between.
  func resumeLater(_ connection: Connection) {
    if connection.isQueued { return }
    connection.isQueued = true
    queue.append(connection.token)
  }

  /// Takes the connections from the queue that continue in this turn. Closed ones do not count:
  /// more of those could join the queue in a turn than leave it.
  func takeQueued() -> [UInt64] {
    var (taken, passed) = ([UInt64](), 0)
    for token in queue {
      if taken.count == limits.turnQueuedMax { break }
      if connections.find(token: token) != nil { taken.append(token) }
      passed += 1
    }
    queue.removeFirst(passed)
    return taken
  }

  /// Counts the connection for its client, whose demand is then known; false where the client has
  /// as many as it may.
  func admit(_ connection: Connection) -> Bool {
    let client = connection.client
    let weight = state.busyConnectionWeight
    let demand = admission.demands.withLock { $0.add(client, weight: weight, now: now) }
    let isChecking = demand == .low && admission.healthCheckers.contains(client, now: now)
    connection.demand = isChecking ? .checking : demand
    if weight > 0, isRetried(connection) { connection.standing = .retried }
    connection.isCounted = admission.connections.take(client)
    return connection.isCounted
  }

  /// Lets the connection's session keep its record buffers, and frees those of the connection that
  /// has had them for longest.
  @inline(__always)
  func keepWarm(_ connection: Connection) {
    if connection.isWarm || !connection.transport.hasSession { return }
    connection.isWarm = true
    if let token = warm.replaceOldest(with: connection.token) {
      connections.find(token: token)?.coolDown()
    }
  }
}

/// The connections whose TLS sessions keep their record buffers: busy connections need not allocate
/// them for each request, and idle ones hold none. A ring of tokens, in which a new one replaces
/// the oldest.
struct WarmSessions {
  /// At 21 KiB each, at most 1.3 MiB of buffers for a worker, besides buffers that hold part of a
  /// record.
  static let countMax = 64

  private var tokens: [UInt64] = []
  private var oldest = 0

  /// Adds a token.
  ///
  /// - Returns: the token that was replaced, whose connection may be closed already; nil while
  ///   there is room.
  mutating func replaceOldest(with token: UInt64) -> UInt64? {
    if tokens.count < Self.countMax {
      tokens.append(token)
      return nil
    }
    let replaced = tokens[oldest]
    tokens[oldest] = token
    oldest = oldest + 1 < Self.countMax ? oldest + 1 : 0
    return replaced
  }
}
