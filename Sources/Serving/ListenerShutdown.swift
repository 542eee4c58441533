import Synchronization

/// Decides when the loops close their shared listeners: once every loop is ready, and the
/// connections that were in the backlog at that moment are accepted. Later arrivals do not count,
/// or clients that keep connecting could prolong a stop.
package final class ListenerShutdown: Sendable {
  private struct State {
    var loopsNotReady: Int
    /// Connections that must still be accepted; nil until every loop is ready.
    var remaining: Int?
    var unaccepted = 0
  }

  private let state: Mutex<State>
  private let closed = Atomic(false)

  init(loops: Int) {
    state = Mutex(State(loopsNotReady: loops))
  }

  var isClosed: Bool { closed.load(ordering: .acquiring) }

  var hasMeasuredBacklog: Bool { state.withLock { $0.remaining != nil } }

  /// How many connections were already in the backlog when all loops were ready to stop, but were
  /// reset because the listeners closed before accepting them.
  package var unaccepted: Int { state.withLock { $0.unaccepted } }

  /// Each loop calls this once, when it is ready to stop accepting.
  func loopIsReady(backlog: Int) {
    state.withLock { state in
      state.loopsNotReady -= 1
      if state.loopsNotReady == 0 { state.remaining = backlog }
    }
  }

  func noteAccepted() {
    state.withLock { $0.remaining = $0.remaining.map { max(0, $0 - 1) } }
  }

  func mayClose(backlog: Int) -> Bool {
    if isClosed { return true }
    guard let remaining = state.withLock({ $0.remaining }) else { return false }
    return remaining == 0 || backlog == 0
  }

  /// - Returns: true for the one loop that must shut the sockets down.
  func close(backlog: Int) -> Bool {
    let wasClosed = closed.exchange(true, ordering: .acquiringAndReleasing)
    if wasClosed { return false }
    state.withLock { $0.unaccepted = min($0.remaining ?? backlog, backlog) }
    return true
  }
}
