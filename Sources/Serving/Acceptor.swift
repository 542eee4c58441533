import Glibc
package import Sys
import Telemetry

package protocol ConnectionSink: AnyObject {
  /// The time at the start of this loop iteration.
  var now: MonotonicTime { get }
  func open(_ socket: consuming StreamSocket, from address: SocketAddress, listener: Int)
  /// Closes one connection for a new one; false if none can be spared.
  func evict() -> Bool
}

/// Accepts connections for one loop while there are slots for them.
///
/// Loops share each listening socket, and the kernel wakes one of them (EPOLLEXCLUSIVE). If no slot
/// can be freed, or accept(2) fails, the loop *backs off* (`Mode.paused`): it stops polling the
/// listener for a short time, or until one of its connections closes. New connections wait in the
/// kernel's backlog meanwhile.
///
/// SO_REUSEPORT is not used, because it would give each loop its own backlog. Connections would
/// then wait behind a busy loop, and a stop would lose some.
package final class Acceptor {
  enum Count: CaseIterable { case limitReached, pause, error }

  /// How long the loop stops accepting when it backs off. This is far less than a client's connect
  /// timeout, but enough to avoid a busy loop.
  private static let backOff: Duration = .milliseconds(100)
  /// How long the passthrough port waits for an HTTP worker to evict a connection. Relays also
  /// count against the HTTP ports' connection limit, so the eviction frees a slot for a relay.
  private static let evictionTime: Duration = .milliseconds(10)
  /// The port counts as full once no loop has been able to evict a connection for this long.
  private static let fullTime: Duration = .milliseconds(500)
  private static let tokenMark: UInt64 = 1 << 63

  private enum Mode: Equatable {
    case polling
    case paused(until: MonotonicTime)
    case stopped
  }

  private let group: LoopGroup
  private let counts: Counters<Count>
  private let outcomes: Counters<Outcome>
  private let poller: Poller
  private let batch: Int
  private let pausesAtLimit: Bool
  private var modes: [Mode]
  private var pausedCount = 0
  private var lastServed = 0
  /// When to stop accepting, or to check again whether the listeners can close.
  private var stopTime: MonotonicTime?
  private var isReadyToStop = false
  private var limiters = (errors: LogLimiter(), limit: LogLimiter(interval: .seconds(60)))
  package private(set) var isStopped = false

  /// - Parameters:
  ///   - batch: the most connections to accept from a listener in one iteration.
  ///   - pausesAtLimit: whether to back off when no connection can be evicted. Pass false if
  ///     eviction has no grace period, because the next iteration can then evict one.
  package init(
    _ group: LoopGroup, control: LoopControl, poller: Poller, batch: Int, pausesAtLimit: Bool = true
  ) throws(SystemError) {
    self.group = group
    counts = control.accepts
    self.poller = poller
    self.batch = batch
    self.pausesAtLimit = pausesAtLimit
    outcomes = control.outcomes
    modes = group.sockets.map { _ in .stopped }
    for index in modes.indices { try poll(index) }
  }

  /// The listener that an event belongs to; nil if it belongs to a connection.
  @inline(__always)
  package static func listenerIndex(of token: UInt64) -> Int? {
    token & tokenMark == 0 ? nil : Int(token & ~tokenMark)
  }

  /// Evicts this loop's connections to accept clients for which another loop could free no slot.
  /// Call it after a wakeup.
  package func relieveSaturation(into sink: any ConnectionSink) {
    for index in modes.indices where group.slots.isSaturated { accept(from: index, into: sink) }
    group.slots.serveEvictionRequest(sink.evict)
  }

  /// Accepts a batch from one listener. The poller reports the listener again if more connections
  /// wait.
  package func accept(from index: Int, count: Int? = nil, into sink: any ConnectionSink) {
    let socket = group.sockets[index]
    let slots = group.slots
    // Ask for the backlog's length, to avoid a last accept(2) that finds nothing. That call would
    // cost ten times as much as asking.
    for _ in 0..<min(count ?? batch, max(1, socket.connectionsWaiting)) {
      guard modes[index] == .polling else { return }
      let hasSlot = slots.tryAcquire()
      if !hasSlot {
        // Evict only if a client is still in the backlog: another loop may have accepted it. Check
        // `isClosed` too, because a listener that is shut down is readable with nothing to accept.
        guard socket.isReadable, !group.shutdown.isClosed else { break }
        let isParentEvicting = slots.requestEvictionByParent()
        if isParentEvicting {
          return enter(.paused(until: sink.now + Self.evictionTime), index)
        }
        let hasEvicted = sink.evict()
        guard hasEvicted else { return waitForSlot(index, now: sink.now) }
        slots.noteEviction()
        let hasFreedSlot = slots.tryAcquire()
        guard hasFreedSlot else { return }
      }
      // A stop measures the backlog once, and closes the listeners after that many accepts. Read
      // `hasMeasuredBacklog` before accept(2), because another loop may measure just after the
      // accept. That measurement leaves this connection out, so the connection must not count.
      let isInMeasuredBacklog = group.shutdown.hasMeasuredBacklog
      switch socket.accept() {
      case .connection(let accepted, let address):
        lastServed = index
        sink.open(accepted, from: address, listener: index)
        if isInMeasuredBacklog { group.shutdown.noteAccepted() }
      case .aborted: slots.release()
      case .none: slots.release()
      case .failed(let error):
        slots.release()
        if group.shutdown.isClosed { return pause(index, now: sink.now) }
        report(error, now: sink.now)
        // Evict only for EMFILE, this process's own limit. Eviction would not cure other errors.
        guard error.code == EMFILE else { return pause(index, now: sink.now) }
        let hasEvicted = sink.evict()
        guard hasEvicted else { return pause(index, now: sink.now) }
      }
    }
    if slots.isSaturated, !group.sockets.contains(where: \.isReadable) { slots.endSaturation() }
  }

  private func report(_ error: SystemError, now: MonotonicTime) {
    counts.add(.error)
    let suppressed = limiters.errors.permit(now)
    guard let suppressed else { return }
    group.log.warning(
      .acceptFailed,
      error.code == EMFILE
        ? "cannot accept connections; raise LimitNOFILE or lower --max-connections"
        : "cannot accept connections; retrying",
      metadata: ["reason": "\(error)", "suppressed": "\(suppressed)"])
  }

  // MARK: Pausing

  private func waitForSlot(_ index: Int, now: MonotonicTime) {
    counts.add(.limitReached)
    guard pausesAtLimit else { return }
    let waited = group.slots.noteFailedEviction(now: now)
    pause(index, now: now)
    guard waited >= Self.fullTime else { return }
    // Count the long wait as a failed connection. Clients may be timing out in the backlog, where
    // the process cannot see them.
    outcomes.add(.full)
    let mayLog = limiters.limit.permit(now) != nil
    guard mayLog else { return }
    group.log.warning(
      .connectionLimitReached,
      "no connection has been idle long enough to evict, so new ones wait; raise --max-connections",
      metadata: ["listener": "\(group.name)", "connections": "\(group.slots.limit)"])
  }

  private func pause(_ index: Int, now: MonotonicTime) {
    enter(.paused(until: now + Self.backOff), index)
    counts.add(.pause)
    group.slots.beginSaturation()
  }

  /// Frees the connection's slot, and ends the back-off of every listener.
  package func connectionClosed() {
    group.slots.release()
    guard pausedCount > 0 else { return }
    for index in modes.indices {
      if case .paused = modes[index] { modes[index] = .paused(until: .zero) }
    }
  }

  /// Resumes the listeners whose back-off is over, and stops accepting once `stopTime` has come.
  package func runTimers(into sink: any ConnectionSink) {
    if let stopTime, stopTime <= sink.now || group.shutdown.isClosed { stop(into: sink) }
    guard pausedCount > 0 else { return }
    // Resume the listeners round-robin, because the first to be resumed gets the next free slot.
    for index in modes.indices.map({ ($0 + lastServed + 1) % modes.count }) {
      if case .paused(let time) = modes[index], time <= sink.now { resume(index, now: sink.now) }
    }
  }

  /// How long the loop may sleep until `runTimers` or one of `deadlines` is due; -1: no limit.
  package func sleepMilliseconds(_ deadlines: DeadlineQueue, now: MonotonicTime) -> Int32 {
    let sleep = deadlines.sleepMilliseconds(now: now)
    guard pausedCount > 0 || stopTime != nil else { return sleep }
    var ends: [MonotonicTime] = []
    if let stopTime { ends.append(stopTime) }
    for case .paused(let time) in modes { ends.append(time) }
    guard let earliest = ends.min() else { return sleep }
    let timer = earliest - now
    return sleep < 0 ? timer.pollMilliseconds : min(sleep, timer.pollMilliseconds)
  }

  private func resume(_ index: Int, now: MonotonicTime) {
    do {
      try poll(index)
    } catch {
      modes[index] = .paused(until: now + Self.backOff)
      let suppressed = limiters.errors.permit(now)
      guard let suppressed else { return }
      group.log.error(
        .listenerFailed, "cannot poll a listening socket; retrying",
        metadata: ["reason": "\(error)", "suppressed": "\(suppressed)"])
    }
  }

  private func poll(_ index: Int) throws(SystemError) {
    let token = Self.tokenMark | UInt64(index)
    try poller.add(group.sockets[index].fileDescriptor, [.read, .exclusive], token: token)
    enter(.polling, index)
  }

  private func enter(_ mode: Mode, _ index: Int) {
    switch modes[index] {
    // This cannot fail, because the descriptor is registered.
    case .polling: try? poller.remove(group.sockets[index].fileDescriptor)
    case .paused: pausedCount -= 1
    case .stopped: break
    }
    modes[index] = mode
    if case .paused = mode { pausedCount += 1 }
  }

  // MARK: Stopping

  package func stop(at time: MonotonicTime) {
    if !isStopped { stopTime = time }
  }

  /// Stops accepting. Closing a listener resets the connections in its backlog, so they are
  /// accepted first. A socket from systemd stays open, and keeps its backlog for the next process.
  ///
  /// - Parameter isForced: the shutdown timeout is over: stop without waiting for anything.
  package func stop(isForced: Bool = false, into sink: any ConnectionSink) {
    if isStopped { return }
    let sockets = group.sockets
    let shutdown = group.shutdown
    let own = sockets.indices.filter { !sockets[$0].isSocketActivated }
    var backlog: Int { own.reduce(0) { $0 + sockets[$1].connectionsWaiting } }
    if !isReadyToStop { shutdown.loopIsReady(backlog: backlog) }
    isReadyToStop = true
    for index in own where !isForced && !shutdown.isClosed {
      if case .paused = modes[index] { resume(index, now: sink.now) }
      accept(from: index, count: .max, into: sink)
    }
    // If the listeners may not close yet, keep accepting and check again later. At the connection
    // limit, clients in the backlog can be accepted only as open connections close.
    guard isForced || shutdown.mayClose(backlog: backlog) else {
      stopTime = sink.now + Self.backOff
      return
    }
    isStopped = true
    stopTime = nil
    for index in modes.indices { enter(.stopped, index) }
    let isFirstToClose = shutdown.close(backlog: backlog)
    guard isFirstToClose else { return }
    for socket in sockets { socket.stop() }
    group.wake()
  }
}
