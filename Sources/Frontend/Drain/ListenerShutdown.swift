import Synchronization

/// Decides when the workers that share listeners close them: once every worker is ready to, and the
/// connections that were in the backlog at that moment are accepted. Later ones do not count, or
/// clients that keep connecting could prolong a stop.
final class ListenerShutdown: Sendable {
  private struct State {
    var workersNotReady: Int
    /// Connections that must still be accepted; nil until every worker is ready.
    var owed: Int?
    var unaccepted = 0
  }

  private let state: Mutex<State>
  private let closed = Atomic(false)

  init(workers: Int) {
    state = Mutex(State(workersNotReady: workers))
  }

  var isClosed: Bool { closed.load(ordering: .acquiring) }

  /// How many of the owed connections were reset when the listeners closed.
  var unaccepted: Int { state.withLock { $0.unaccepted } }

  /// Each worker calls this once.
  func workerIsReady(backlog: Int) {
    state.withLock { state in
      state.workersNotReady -= 1
      if state.workersNotReady == 0 { state.owed = backlog }
    }
  }

  func noteAccepted() {
    state.withLock { $0.owed = $0.owed.map { max(0, $0 - 1) } }
  }

  func mayClose(backlog: Int) -> Bool {
    isClosed || state.withLock { $0.owed.map { min($0, backlog) == 0 } ?? false }
  }

  /// - Returns: true for the one worker that must shut the sockets down.
  func close(backlog: Int) -> Bool {
    if closed.exchange(true, ordering: .acquiringAndReleasing) { return false }
    state.withLock { $0.unaccepted = min($0.owed ?? backlog, backlog) }
    return true
  }
}
