import Glibc
import Sys

/// Takes the connections that an `Acceptor` accepts.
protocol ConnectionSink {
  func open(_ socket: consuming StreamSocket, from address: SocketAddress, listener: Int)
  /// Closes one connection, if the `EvictionPolicy` permits it.
  func evict() -> Bool
}

/// Accepts connections from one worker's listeners while there are slots for them.
///
/// Workers share each listening socket, and the kernel wakes one of them (EPOLLEXCLUSIVE). If no
/// slot can be freed, or accept(2) fails, the worker stops polling the listener until one of its
/// connections closes or a back-off is over. New connections wait in the kernel's backlog.
final class Acceptor {
  /// Short against a client's connect timeout, and long enough that the loop does not spin.
  private static let backOff: Duration = .milliseconds(100)
  private static let tokenMark: UInt64 = 1 << 63

  private enum Mode: Equatable {
    case polling
    case paused(until: MonotonicTime)
    case stopped
  }

  private let listeners: [Listener]
  private let poller: Poller
  private let shutdown: ListenerShutdown
  private let context: ConnectionContext
  private var modes: [Mode]
  private var pausedCount = 0
  /// The listener of the last connection.
  private var lastServed = 0
  /// When to stop accepting, or to check again whether the listeners can close.
  private var stopTime: MonotonicTime?
  private var isReadyToStop = false
  private(set) var isStopped = false

  init(
    _ listeners: [Listener], poller: Poller, shutdown: ListenerShutdown, context: ConnectionContext
  ) throws(SystemError) {
    self.listeners = listeners
    self.poller = poller
    self.shutdown = shutdown
    self.context = context
    modes = listeners.map { _ in .stopped }
    for index in modes.indices { try poll(index) }
  }

  /// The listener that an event belongs to; nil if it belongs to a connection.
  @inline(__always)
  static func listenerIndex(of token: UInt64) -> Int? {
    token & tokenMark == 0 ? nil : Int(token & ~tokenMark)
  }

  /// Accepts a batch from one listener. The poller reports it again if more connections wait.
  func accept(from index: Int, into sink: some ConnectionSink) {
    accept(from: index, count: context.limits.budget.accepts, into: sink)
  }

  /// Accepts for another worker, which has no connection to evict.
  func relieveSaturation(into sink: some ConnectionSink) {
    guard context.capacity.isSaturated else { return }
    for index in listeners.indices { accept(from: index, into: sink) }
  }

  private func accept(from index: Int, count: Int, into sink: some ConnectionSink) {
    let (socket, slots) = (listeners[index].socket, context.capacity.slots)
    // A failed accept(2) costs ten times as much as asking for the length of the backlog.
    for _ in 0..<min(count, max(1, socket.connectionsWaiting)) {
      guard modes[index] == .polling else { return }
      if !slots.tryAcquire() {
        // Another worker may have taken the connection. A socket that is shut down is readable too.
        guard socket.isReadable, !shutdown.isClosed else { break }
        guard sink.evict() else { return waitForSlot(index) }
        guard slots.tryAcquire() else { return }
      }
      switch socket.accept() {
      case .connection(let accepted, let address):
        lastServed = index
        sink.open(accepted, from: address, listener: index)
        shutdown.noteAccepted()
      case .aborted: slots.release()
      case .none: slots.release()
      case .failed(let error):
        slots.release()
        if shutdown.isClosed { return pause(index) }
        context.counts.events.add(.acceptError)
        context.log.acceptFailed(error, now: context.now)
        // Only EMFILE is about this process. Closing connections would not cure the others.
        if error.code != EMFILE || !sink.evict() { return pause(index) }
      }
    }
    if context.capacity.isSaturated, !listeners.contains(where: \.socket.isReadable) {
      context.capacity.endSaturation()
    }
  }

  // MARK: Pausing

  private func waitForSlot(_ index: Int) {
    context.counts.events.add(.limitReached)
    // Without a grace, only pending input prevents an eviction, and the next iteration reads that.
    if context.limits.timeouts.evictionGrace > .zero { pause(index) }
  }

  private func pause(_ index: Int) {
    enter(.paused(until: context.now + Self.backOff), index)
    context.counts.events.add(.acceptPause)
    context.capacity.beginSaturation()
  }

  /// Ends all pauses, because a slot and a file descriptor are free.
  func connectionClosed() {
    guard pausedCount > 0 else { return }
    for index in modes.indices {
      if case .paused = modes[index] { modes[index] = .paused(until: context.now) }
    }
  }

  /// Resumes the listeners whose pause is over, and stops when it is time.
  func runTimers(into sink: some ConnectionSink) {
    if let stopTime, stopTime <= context.now || shutdown.isClosed { stop(into: sink) }
    guard pausedCount > 0 else { return }
    // The first one to be polled again gets the next free slot, so they take turns.
    for index in modes.indices.map({ ($0 + lastServed + 1) % modes.count }) {
      if case .paused(let time) = modes[index], time <= context.now { resume(index) }
    }
  }

  /// When `runTimers` is due.
  var nextTimer: MonotonicTime? {
    guard pausedCount > 0 else { return stopTime }
    let ends = modes.map { mode in if case .paused(let time) = mode { time } else { stopTime } }
    return (ends + [stopTime]).compactMap(\.self).min()
  }

  private func resume(_ index: Int) {
    do {
      try poll(index)
    } catch {
      context.log.listenerFailed(error, now: context.now)
      modes[index] = .paused(until: context.now + Self.backOff)
    }
  }

  private func poll(_ index: Int) throws(SystemError) {
    let token = Self.tokenMark | UInt64(index)
    try poller.add(listeners[index].socket.fileDescriptor, [.read, .exclusive], token: token)
    enter(.polling, index)
  }

  private func enter(_ mode: Mode, _ index: Int) {
    switch modes[index] {
    // This cannot fail, because the descriptor is registered.
    case .polling: try? poller.remove(listeners[index].socket.fileDescriptor)
    case .paused: pausedCount -= 1
    case .stopped: break
    }
    modes[index] = mode
    if case .paused = mode { pausedCount += 1 }
  }

  // MARK: Stopping

  func stop(at time: MonotonicTime) {
    if !isStopped { stopTime = time }
  }

  /// Closing a listener resets the connections in its backlog, so those are accepted first. A
  /// socket of systemd's stays open, and keeps its backlog for the next process.
  ///
  /// - Parameter isForced: the shutdown timeout is over: stop without waiting for anything.
  func stop(isForced: Bool = false, into sink: some ConnectionSink) {
    if isStopped { return }
    let own = listeners.indices.filter { !listeners[$0].socket.isSocketActivated }
    var backlog: Int { own.reduce(0) { $0 + listeners[$1].socket.connectionsWaiting } }
    if !isReadyToStop {
      isReadyToStop = true
      shutdown.workerIsReady(backlog: backlog)
    }
    for index in own where !isForced && !shutdown.isClosed {
      if case .paused = modes[index] { resume(index) }
      accept(from: index, count: .max, into: sink)
    }
    // All workers go on together: each can only fill the slots that it frees itself.
    guard isForced || own.isEmpty || shutdown.mayClose(backlog: backlog) else {
      stopTime = context.now + Self.backOff
      return
    }
    (isStopped, stopTime) = (true, nil)
    for index in modes.indices { enter(.stopped, index) }
    guard shutdown.close(backlog: backlog) else { return }
    for listener in listeners { listener.socket.stop() }
  }
}
