import Synchronization

/// Decides when the loops close their shared listeners during a stop.
///
/// Closing a listener resets the connections in its backlog. So once every loop is ready to stop,
/// the backlog is measured, and the listeners close when that many connections have been accepted.
/// Later arrivals do not count, because clients that keep connecting would prolong the stop.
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

  /// How many connections the stop should have accepted from the backlog, but reset by closing the
  /// listeners.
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
