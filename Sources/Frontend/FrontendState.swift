import Sys
import Synchronization

// What other threads tell workers, and what they read of them.

/// State that all workers share: whether the frontend is running or stopping, how many workers
/// still accept clients, and whether one of them filters new connections.
final class FrontendState: Sendable {
  enum Stage: Int, AtomicRepresentable {
    case running
    /// Accept connections, and ask each client to connect elsewhere next time.
    case leaving
    /// Accept no more connections, and finish open requests.
    case draining
    /// Close all connections.
    case stopping
  }

  private let currentStage = Atomic<Stage>(.running)
  private let accepting: Atomic<Int>
  private let lastConnectionID = Atomic<UInt64>(0)
  private let unacceptedCount = Atomic<Int>(-1)
  /// How many connections of a busy client one stands for, because the kernel drops the others; 0
  /// while it drops none.
  private let weight = Atomic<Double>(0)
  /// `StormGate.Lane.retriedLots` of the worker that controls the filter.
  let retriedLots = Mutex(StormGate.RetriedLots())
  /// The latest `Departure.end` of the workers that spread their closings; zero if none does.
  let spreadEnd = Mutex(MonotonicTime.zero)

  /// - Parameter workers: how many will call `endAccepting`.
  init(workers: Int) {
    accepting = Atomic(workers)
  }

  var stage: Stage {
    get { currentStage.load(ordering: .acquiring) }
    set { currentStage.store(newValue, ordering: .releasing) }
  }

  /// Changes between `.running` and `.leaving`, and leaves the later stages alone.
  func setLeaving(_ isLeaving: Bool) {
    _ = currentStage.compareExchange(
      expected: isLeaving ? .running : .leaving, desired: isLeaving ? .leaving : .running,
      ordering: .releasing)
  }

  /// Lets one worker control the filter of the listening sockets; false where another one does.
  func takeFilter() -> Bool {
    weight.compareExchange(expected: 0, desired: 1, ordering: .relaxed).exchanged
  }

  /// Only the worker that controls the filter sets this; 0 gives the control back.
  var busyConnectionWeight: Double {
    get { weight.load(ordering: .relaxed) }
    set { weight.store(newValue, ordering: .relaxed) }
  }

  func nextConnectionID() -> UInt64 {
    lastConnectionID.wrappingAdd(1, ordering: .relaxed).newValue
  }

  /// Records that a worker for clients is ready to accept no more.
  func endAccepting() {
    accepting.wrappingSubtract(1, ordering: .sequentiallyConsistent)
  }

  var allEndAccepting: Bool { accepting.load(ordering: .sequentiallyConsistent) == 0 }

  /// Records that the public listeners stop; false if another worker has done so.
  ///
  /// - Parameter unaccepted: how many clients still wait in the kernel, which resets them.
  func closePort(unaccepted: Int) -> Bool {
    unacceptedCount.compareExchange(expected: -1, desired: unaccepted, ordering: .relaxed).exchanged
  }

  /// What `closePort` was given; nil before.
  var unaccepted: Int? {
    let count = unacceptedCount.load(ordering: .relaxed)
    return count < 0 ? nil : count
  }
}

/// The link between one worker and other threads: they wake it and tell it that something was
/// published; they read its counters.
final class WorkerControl: Sendable {
  let wakeup: Wakeup
  let counts = FrontendCounts()
  private let hasNews = Atomic<Bool>(false)
  /// The worker hangs if it does not turn its loop for five seconds.
  private let heartbeat = Heartbeat(missedMax: 5)
  private let hasEnded = Atomic<Bool>(false)
  private let mostBegun = Atomic<Int>(0)

  init() throws(SystemError) {
    wakeup = try Wakeup()
  }

  /// Tells the worker that something was published that a held request may wait for.
  func announce() {
    hasNews.store(true, ordering: .releasing)
    wakeup.signal()
  }

  /// Returns whether the worker turns its loop, or has ended as it should. It is woken, so that an
  /// idle one turns it, too. Call this once a second.
  func checkSign() -> Bool {
    if hasEnded.load(ordering: .relaxed) { return true }
    wakeup.signal()
    return !heartbeat.check()
  }

  /// Called by the worker each time that it was woken.
  func giveSign() {
    heartbeat.beat()
  }

  /// Called when the worker has ended.
  func end() {
    hasEnded.store(true, ordering: .relaxed)
  }

  /// Whether something was published since the last call.
  func takeNews() -> Bool {
    hasNews.load(ordering: .relaxed) && hasNews.exchange(false, ordering: .acquiringAndReleasing)
  }

  /// Tells how many handshakes are begun and not finished.
  func note(begun: Int) {
    if begun > mostBegun.load(ordering: .relaxed) { mostBegun.store(begun, ordering: .relaxed) }
  }

  /// The greatest of these numbers since the last call.
  func takeMostBegun() -> Int { mostBegun.exchange(0, ordering: .relaxed) }
}
