import Sys

/// Accepts connections from the listeners of one worker while there is room for them.
///
/// Workers share each listening socket; for a new connection, the kernel wakes one of them
/// (EPOLLEXCLUSIVE). When the limit of connections is reached, or descriptors run out, the worker
/// closes another connection (`Worker.makeRoom`). Where it has none that it may close, it asks the
/// other workers to close one of theirs, and stops watching the listener until a connection ends or
/// a pause is over; each pause is twice as long as the last. Meanwhile new connections wait in the
/// kernel's backlog, and the loop does not spin.
final class Acceptor {
  private static let firstPause: Duration = .milliseconds(100)
  private static let lastPause: Duration = .seconds(1)
  private static let tokenMark: UInt64 = 1 << 63

  private enum Mode {
    case watching
    /// Not watched until this time, or until a connection ends.
    case paused(until: MonotonicTime)
    case stopped
  }

  /// One for each listener.
  private var modes: [Mode]
  private var pausedCount = 0
  /// For each listener, since when more connections have waited than a turn may accept.
  private var behindSince: [MonotonicTime?]
  private var pause = Acceptor.firstPause
  /// The listener of the last connection.
  private var lastServed = 0
  /// When it stops for good; nil while no end is known.
  private var end: MonotonicTime?
  /// The end has come, but other workers or waiting clients may put it off.
  private(set) var isEnding = false
  private(set) var isStopped = false

  init(listeners: Int) {
    modes = Array(repeating: .stopped, count: listeners)
    behindSince = Array(repeating: nil, count: listeners)
  }

  /// Whether connections have queued in the kernel for longer than `handshakeDelayTarget`, though
  /// there was room.
  func isBehind(_ worker: Worker) -> Bool {
    for (index, since) in behindSince.enumerated() {
      guard let since, worker.now - since > worker.limits.handshakeDelayTarget else { continue }
      // No event tells that other workers have accepted the rest.
      if worker.listeners[index].socket.isReadable { return true }
      behindSince[index] = nil
    }
    return false
  }

  /// The listener that an event belongs to; nil where it belongs to a connection.
  @inline(__always)
  static func listenerIndex(of token: UInt64) -> Int? {
    token & tokenMark == 0 ? nil : Int(token & ~tokenMark)
  }

  /// Starts to watch the listeners.
  func start(_ worker: Worker) throws(SystemError) {
    for index in modes.indices { try start(index, worker) }
  }

  private func start(_ index: Int, _ worker: Worker) throws(SystemError) {
    let socket = worker.listeners[index].socket
    try worker.watch(socket.number, [.read, .exclusive], token: Self.tokenMark | UInt64(index))
    enter(.watching, index)
  }

  /// Stops accepting for good, now or at a later time. The kernel would reset the connections that
  /// wait there then, so they are accepted first; without room, that can take until the drain is
  /// over. Those of a socket that was handed over go on waiting there, for the next process.
  func stop(at end: MonotonicTime, _ worker: Worker) {
    self.end = end
    if isStopped || end > worker.now { return }
    let isPublic = worker.listeners.contains { $0.name == .public }
    if !isEnding {
      isEnding = true
      worker.openGate()
      if isPublic { worker.state.endAccepting() }
    }
    let own = worker.listeners.indices.filter { !worker.listeners[$0].socket.isHandedOver }
    let sockets = own.map { worker.listeners[$0].socket }
    // When the time is over, nobody accepts any more, and a worker that hangs would never say so.
    let isLast = isPublic && (worker.state.allEndAccepting || worker.isStopping)
    // If the system refuses the filter, new clients can prolong the drain up to its timeout.
    if isLast { for socket in sockets { _ = SegmentFilter.closed.install(on: socket) } }
    for index in own where !worker.isStopping {
      // A listener that cannot be watched accepts nothing more, as while it was paused.
      if case .paused = modes[index] { try? start(index, worker) }
      accept(index, budget: worker.listeners[index].socket.connectionsWaiting, on: worker)
    }
    let left = sockets.reduce(0) { $0 + $1.connectionsWaiting }
    // All workers go on together: each can only take the places that it has made free itself.
    if isPublic, !own.isEmpty, !worker.isStopping, left > 0 || !isLast {
      self.end = worker.now + Self.firstPause
      return
    }
    isStopped = true
    for index in modes.indices { leave(index, for: .stopped, worker) }
    // The kernel then refuses new connections at once. Other listeners have only one worker.
    guard !isPublic || isLast && worker.state.closePort(unaccepted: left) else { return }
    for listener in worker.listeners { listener.socket.stop() }
  }

  private func leave(_ index: Int, for mode: Mode, _ worker: Worker) {
    if case .watching = modes[index] { worker.unwatch(worker.listeners[index].socket.number) }
    enter(mode, index)
  }

  private func enter(_ mode: Mode, _ index: Int) {
    if case .paused = modes[index] { pausedCount -= 1 }
    modes[index] = mode
    if case .paused = mode { pausedCount += 1 }
  }

  // MARK: Accepting

  /// Accepts up to `budget` connections from a listener. The poller reports the listener again if
  /// more wait.
  func accept(_ index: Int, budget: Int, on worker: Worker) {
    let listener = worker.listeners[index]
    // Trying to accept a connection that is not there costs the kernel ten times as much as asking
    // how many wait. At least one is tried, because the caller expects one.
    let waiting = max(1, listener.socket.connectionsWaiting)
    defer { if worker.admission.fullSince != nil { worker.countWaiting() } }
    let earlier = behindSince[index].take()
    let isFlood = worker.limits.oldestGivesWay && waiting > worker.limits.floodWaiting
    for _ in 0..<min(isFlood ? max(budget, worker.limits.floodWaiting) : budget, waiting) {
      guard case .watching = modes[index] else { return }
      if !worker.admission.takePlace() {
        // Closes another connection only where a new one really waits.
        if !listener.socket.isReadable { return }
        guard worker.makeRoom() else {
          worker.control.counts.events.add(.limitReached)
          // There will be room in the next turn.
          if worker.limits.oldestGivesWay { return }
          return pauseAccepting(index, worker)
        }
        // Another worker may have been faster.
        if !worker.admission.takePlace() { return }
      }
      switch listener.socket.accept() {
      case .connection(let socket, let peer):
        (pause, lastServed) = (Self.firstPause, index)
        worker.open(socket, peer: peer, listenerIndex: index)
      case .aborted:
        worker.admission.giveBackPlace()
      case .none:
        worker.admission.giveBackPlace()
        return
      case .scarce(let error):
        worker.admission.giveBackPlace()
        worker.control.counts.events.add(.acceptScarcity)
        worker.connectionLog.cannotAccept(error, now: worker.now)
        // Each connection that closes frees a descriptor for the next accept.
        if !worker.makeRoom() { return pauseAccepting(index, worker) }
      }
    }
    if listener.isTLS, waiting > budget { behindSince[index] = earlier ?? worker.now }
  }

  private func pauseAccepting(_ index: Int, _ worker: Worker) {
    worker.admission.askForRoom(now: worker.now)
    leave(index, for: .paused(until: worker.now + pause), worker)
    pause = min(pause * 2, Self.lastPause)
    worker.control.counts.events.add(.acceptPause)
  }

  // MARK: Pauses

  /// Ends all pauses, because a closed connection has made room.
  func connectionClosed(_ worker: Worker) {
    guard pausedCount > 0 else { return }
    for index in modes.indices {
      if case .paused = modes[index] { modes[index] = .paused(until: worker.now) }
    }
  }

  /// Watches listeners again whose pause is over, and stops when it is time.
  func retry(_ worker: Worker) {
    if let end { stop(at: isEnding && worker.state.unaccepted != nil ? worker.now : end, worker) }
    guard pausedCount > 0 else { return }
    // The first one to be watched again gets the next free place.
    for index in modes.indices.map({ ($0 + lastServed + 1) % modes.count }) {
      guard case .paused(let time) = modes[index], time <= worker.now else { continue }
      do {
        try start(index, worker)
      } catch {
        worker.log.error(
          .listenerFailed, "cannot poll a listening socket; retrying in one second",
          metadata: ["reason": "\(error)"])
        modes[index] = .paused(until: worker.now + Self.lastPause)
      }
    }
  }

  /// How many milliseconds the worker may sleep before `retry` is due; -1: no limit.
  func retryMilliseconds(now: MonotonicTime) -> Int32 {
    if pausedCount == 0, end == nil || isStopped { return -1 }
    let times = modes.compactMap { mode in
      if case .paused(let time) = mode { time } else { nil }
    }
    guard let next = (times + [end].compactMap(\.self)).min() else { return -1 }
    return (next - now).pollMilliseconds
  }
}
