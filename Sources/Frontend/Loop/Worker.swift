import HTTP1
import Serving
import Sys

/// An event loop on its own thread: it polls, dispatches events to connections, and runs timers.
///
/// A connection changes only its own state. After each call into one, `settle` brings the table,
/// the queues, the deadline and the poller in line with that state.
final class Worker: ConnectionSink {
  private static let wakeupToken = UInt64.max

  let context: ConnectionContext
  let connections = ConnectionTable()
  let deadlines: DeadlineQueue
  let poller: Poller
  let acceptor: Acceptor
  private(set) var handshakes: HandshakeQueue
  /// Tokens of connections that have used up their time slice, and continue in this order.
  private(set) var runQueue: [UInt64] = []
  /// Tokens of connections whose held request must be retried, because `ActiveNodeCell` has
  /// changed.
  private(set) var retries: ArraySlice<UInt64> = []

  private let services: [HTTPService]
  /// False for the admin and health ports.
  private let servesClients: Bool
  private let state: FrontendState
  private let control: LoopControl
  private let time: TimeSource
  private var overloadLog: OverloadLog
  private var expired: [Int] = []

  /// - Throws: the error of epoll if a listener cannot be polled.
  init(
    _ group: WorkerGroup, index: Int, time: TimeSource = .system, faults: Faults = Faults()
  ) throws(SystemError) {
    let configuration = group.configuration
    servesClients = group.name == .public
    state = group.state
    control = group.loops.controls[index]
    self.time = time
    context = ConnectionContext(
      configuration, capacity: group.capacity, counts: group.counts[index],
      outcomes: control.outcomes, state: state,
      faults: faults, now: time.now())
    services = configuration.listeners.map { HTTPService($0) }
    deadlines = DeadlineQueue(now: context.now)
    handshakes = HandshakeQueue(delayTarget: configuration.limits.timeouts.handshakeDelayTarget)
    overloadLog = OverloadLog(configuration.log)
    poller = try Poller()
    try poller.add(control.wakeup.fileDescriptor, .read, token: Self.wakeupToken)
    acceptor = try Acceptor(
      group.loops, control: control, poller: poller, batch: configuration.limits.budget.accepts,
      pausesAtLimit: configuration.limits.timeouts.evictionGrace > .zero)
  }

  // MARK: The loop

  func run() throws(SystemError) {
    while !isFinished {
      try iterate(waiting: hasWork ? 0 : acceptor.sleepMilliseconds(deadlines, now: now))
    }
    overloadLog.finish(shed: context.counts.shedHandshakes)
  }

  var now: MonotonicTime { context.now }
  var isFinished: Bool { acceptor.isStopped && connections.count == 0 }

  /// Whether there is work that no event will report.
  var hasWork: Bool { !runQueue.isEmpty || !retries.isEmpty || handshakes.count > 0 }

  /// One loop iteration. Established connections come first, and TLS handshakes last.
  func iterate(waiting milliseconds: Int32) throws(SystemError) {
    let count = try poller.wait(milliseconds: milliseconds)
    context.beginIteration(at: time.now())
    // Choose the connections to resume before handling events. An event can add a connection to the
    // run queue, and that connection must not get a second time slice in this iteration.
    let resumed = dequeueRunnable()
    for index in 0..<count { dispatch(poller.event(index)) }
    for token in resumed {
      with(token) {
        $0.isInRunQueue = false
        $0.advance()
      }
    }
    retryHeldRequests()
    expireDeadlines()
    acceptor.runTimers(into: self)
    runHandshakes()
    publishCounts()
  }

  private func dispatch(_ event: PollEvent) {
    if event.token == Self.wakeupToken {
      wake()
    } else if let index = Acceptor.listenerIndex(of: event.token) {
      acceptor.accept(from: index, into: self)
    } else {
      with(event.token) { $0.handle(event) }
      if event.isHangup { limitHalfClosedHolds(event.token) }
    }
  }

  private func wake() {
    if control.acknowledge() {
      retries = (connections.tokens(.held) + connections.tokens(.heldHalfClosed))[...]
    }
    acceptor.relieveSaturation(into: self)
    switch state.lifecycle.stage {
    case .running, .draining, .finishingRelays, .preparingRestart: break
    case .restarting(let schedule, let keepsHolds):
      guard servesClients else { break }
      beginStop(deadline: schedule.deadline, keepsHolds: keepsHolds)
    case .stopping(let schedule): beginStop(deadline: schedule.deadline, keepsHolds: true)
    case .forceClosing: forceClose()
    }
  }

  /// Takes up to `resumedConnections` open connections from the run queue, and drops the tokens of
  /// closed connections on the way. If dropped tokens counted towards the limit, the queue could
  /// fill faster than it is emptied.
  private func dequeueRunnable() -> [UInt64] {
    var taken = [UInt64]()
    var passed = 0
    for token in runQueue where taken.count < context.limits.budget.resumedConnections {
      if connections.find(token: token) != nil { taken.append(token) }
      passed += 1
    }
    runQueue.removeFirst(passed)
    return taken
  }

  private func retryHeldRequests() {
    for _ in 0..<min(retries.count, context.limits.budget.heldRequests) {
      with(retries.removeFirst()) { $0.retryHeldRequest(mayHold: true) }
    }
  }

  /// Limits the holds of half-closed connections to a quarter of this worker's share of
  /// `--hold-max`, and ends this connection's hold if there are more. Most half-closed clients have
  /// disconnected, and must not crowd out other clients. But a few still wait for a response.
  private func limitHalfClosedHolds(_ token: UInt64) {
    let capacity = context.capacity
    guard connections.count(.heldHalfClosed) > capacity.share(of: capacity.holds.limit / 4) else {
      return
    }
    with(token) { $0.retryHeldRequest(mayHold: false) }
  }

  private func expireDeadlines() {
    deadlines.expire(now: context.now, into: &expired)
    for slot in expired { with(connections.find(slot: slot)) { $0.expire() } }
    expired.removeAll(keepingCapacity: true)
  }

  private func runHandshakes() {
    guard handshakes.count > 0 else { return }
    var start = time.monotonic()
    let end = start + context.limits.budget.handshakeTime
    for _ in 0..<handshakes.count {
      guard let slot = handshakes.pop(now: context.now) else { break }
      context.isCongested = context.isCongested || handshakes.isCongested
      var isFull = false
      with(connections.find(slot: slot)) { isFull = $0.runHandshakeStep() }
      let finish = time.monotonic()
      if isFull { context.drain.noteFullHandshake(cost: finish - start) }
      if finish >= end { break }
      start = finish
    }
  }

  private func publishCounts() {
    let counts = context.counts
    // Record the iteration's duration as the duration of each response. That saves a clock read per
    // request.
    let length = time.monotonic().nanoseconds - context.now.nanoseconds
    counts.iterationDurations.add(nanoseconds: length)
    counts.requestDurations.add(nanoseconds: length, times: context.responsesInIteration)
    counts.gauges.set(.connections, to: connections.count)
    counts.gauges.set(.idleConnections, to: connections.count(.idle))
    counts.gauges.set(.heldRequests, to: connections.heldCount)
    counts.gauges.set(.handshakes, to: handshakes.count + connections.count(.handshaking))
    overloadLog.update(
      isCongested: context.isCongested, shed: counts.shedHandshakes, now: context.now)
    context.isCongested = handshakes.isCongested
  }

  // MARK: Connections

  func open(_ socket: consuming StreamSocket, from address: SocketAddress, listener: Int) {
    let transport = Transport(
      socket: socket, pool: context.buffers, unsentBytesMax: context.limits.buffers.unsentBytesMax)
    let connection = connections.insert { slot, token in
      let peer = PeerInfo(id: state.nextConnectionID(), token: token, address: address)
      return Connection(transport, slot: slot, peer: peer, services[listener], context)
    }
    context.counts.accepted.add(services[listener].listener.name)
    context.counts.gauges.set(.connections, to: connections.count)
    with(connection) { $0.start() }
  }

  func evict() -> Bool {
    let queued = handshakes.leastPromising.flatMap(connections.find(slot:))
    let stalled = connections.longestStalled
    let decision = EvictionPolicy(grace: context.limits.timeouts.evictionGrace).decide(
      congestedFor: queued == nil ? nil : handshakes.congestedSince.map { context.now - $0 },
      stalledFor: stalled.map { context.now - $0.lastProgress })
    switch decision {
    case .queuedHandshake: with(queued) { $0.evict() }
    case .stalledConnection: with(stalled) { $0.evict() }
    case .wait: return false
    }
    return true
  }

  @inline(__always)
  private func with(_ token: UInt64, _ body: (Connection) -> Void) {
    with(connections.find(token: token), body)
  }

  /// Every call into a connection goes through here.
  @inline(__always)
  func with(_ connection: Connection?, _ body: (Connection) -> Void) {
    guard let connection else { return }
    body(connection)
    settle(connection)
  }

  private func settle(_ connection: Connection) {
    let wasQueued = handshakes.contains(connection.slot)
    let joinsQueue = connection.phase == .handshakeQueued && !wasQueued
    // Do not update epoll for a newly queued handshake. Most handshakes leave the queue in the same
    // iteration, and the update would have to be undone.
    if !joinsQueue { register(connection) }
    if wasQueued, connection.phase != .handshakeQueued { handshakes.remove(connection.slot) }
    if case .closed = connection.phase { return remove(connection) }
    if joinsQueue {
      handshakes.push(
        connection.slot, connection.peer.clientClass,
        isStarted: connection.transport.hasSentServerHello, now: context.now)
    }
    if connection.hasMoreWork, !connection.isInRunQueue {
      connection.isInRunQueue = true
      runQueue.append(connection.token)
    }
    connections.update(
      connection, stalledBefore: context.now - context.limits.timeouts.evictionGrace)
    deadlines.set(connection.slot, at: connection.deadline)
  }

  private func register(_ connection: Connection) {
    // A connection with more work needs no event, because the run queue resumes it.
    guard let wanted = connection.interest, wanted != connection.registeredInterest,
      !connection.hasMoreWork
    else { return }
    do {
      if connection.registeredInterest == nil {
        try poller.add(connection.transport.fileDescriptor, wanted, token: connection.token)
      } else {
        try poller.modify(connection.transport.fileDescriptor, wanted, token: connection.token)
      }
      connection.registeredInterest = wanted
    } catch {
      context.log.connectionFailed("cannot register a connection with epoll; closed it", error)
      connection.close(.reset)
    }
  }

  /// Forgets a closed connection. Dropping its last reference closes the socket, which also removes
  /// the socket from epoll.
  private func remove(_ connection: Connection) {
    guard connections.remove(connection) else { return }
    deadlines.clear(connection.slot)
    acceptor.connectionClosed()
  }

  // MARK: Stopping

  private func beginStop(deadline: MonotonicTime, keepsHolds: Bool) {
    if context.drain.isStopping { return }
    // Collect tokens rather than connections, because a reference would keep the socket of a closed
    // connection open.
    let all = connections.all.map(\.token)
    context.drain.beginStop(
      idle: connections.tokens(.idle), all: all, now: context.now, deadline: deadline)
    if !keepsHolds { context.drain.endHolds(now: context.now) }
    for token in all { with(token) { $0.beginStop() } }
    acceptor.stop(at: context.drain.scheduleEnd)
  }

  private func forceClose() {
    context.drain.beginForceClose(now: context.now)
    acceptor.stop(isForced: true, into: self)
    for connection in connections.all { with(connection) { $0.forceClose() } }
  }
}
