import Synchronization
package import Sys
package import Telemetry

/// The event loops that serve the same listeners, each on its own thread, and what they share.
package final class LoopGroup: Sendable {
  /// The listener's name in metrics and logs.
  package let name: String
  package let sockets: [ListeningSocket]
  package let controls: [LoopControl]
  package let slots: ConnectionSlots
  package let shutdown: ListenerShutdown
  package let lifecycle: Lifecycle
  let log: Log
  let threads = Mutex<[NamedThread]>([])
  let load = LoopLoad()
  private let failure = Mutex<SystemError?>(nil)
  private let stuckCount = Atomic(0)
  private let health = Mutex(
    (detector: ListenerFailureDetector(), log: ListenerFailureLog(), problem: ListenerProblem?.none)
  )

  /// - Parameter parent: a second limit that each connection counts against. The passthrough port
  ///   passes the limit of the HTTP client ports.
  package init(
    _ name: String, sockets: [ListeningSocket], loops: Int, slots: Int,
    within parent: ConnectionSlots? = nil, lifecycle: Lifecycle, log: Log
  ) throws(SystemError) {
    self.name = name
    self.sockets = sockets
    self.lifecycle = lifecycle
    self.log = log
    controls = try (0..<loops).map { _ throws(SystemError) in try LoopControl() }
    self.slots = ConnectionSlots(slots, within: parent, loops: controls.map(\.wakeup))
    shutdown = ListenerShutdown(loops: loops)
  }

  /// Runs `loop` on a thread for each index of `controls`, and signals `ended` when one returns.
  package func start(
    named name: (Int) -> String, ended: Wakeup,
    _ loop: @escaping @Sendable (Int) throws(SystemError) -> Void
  ) throws(SystemError) {
    for (index, control) in controls.enumerated() {
      let thread = try NamedThread(named: name(index)) { [self] in
        do throws(SystemError) { try loop(index) } catch { failure.withLock { $0 = error } }
        control.hasEnded.store(true, ordering: .releasing)
        ended.signal()
      }
      threads.withLock { $0.append(thread) }
    }
  }

  package var error: SystemError? { failure.withLock { $0 } }
  package var hasEnded: Bool { controls.allSatisfy { $0.hasEnded.load(ordering: .acquiring) } }
  package var stuckLoops: Int { stuckCount.load(ordering: .relaxed) }

  package func join() { for thread in threads.withLock({ $0 }) { thread.join() } }
  package func wake() { for control in controls { control.wakeup.signal() } }
  package func announce() { for control in controls { control.announce() } }

  package var problem: ListenerProblem? { health.withLock { $0.problem } }

  /// How many connections have had this outcome since the start.
  package func total(_ outcome: Outcome) -> UInt64 {
    controls.reduce(0) { $0 + $1.outcomes[outcome] }
  }

  /// Updates `problem`. Call it once a second.
  package func checkOutcomes(now: MonotonicTime) {
    let totals = Dictionary(uniqueKeysWithValues: Outcome.allCases.map { ($0, total($0)) })
    health.withLock { health in
      let cause = health.detector.update(totals, now: now)
      health.log.update(cause, listener: name, log: log, now: now)
      health.problem = nil
      guard let cause else { return }
      let rate = health.detector.perSecond(cause, now: now)
      health.problem = ListenerProblem(listener: name, cause: cause, failuresPerSecond: rate)
    }
  }

  /// Updates `stuckLoops`. Call it once a second. It wakes the loops, so that idle loops also
  /// record a heartbeat.
  package func checkHeartbeats() {
    let count = controls.count { !$0.hasEnded.load(ordering: .relaxed) && $0.heartbeat.check() }
    wake()
    let wasStuck = stuckCount.exchange(count, ordering: .relaxed) > 0
    let isStuck = count > 0
    guard isStuck != wasStuck else { return }
    let metadata: Log.Metadata = ["listener": "\(name)"]
    guard isStuck else {
      return log.warning(.workerRecovered, "all workers have recovered", metadata: metadata)
    }
    log.error(
      .workerStuck, "a worker is stuck; health checks fail while no worker serves a client port",
      metadata: metadata)
  }
}

/// The link between one loop and other threads.
package final class LoopControl: Sendable {
  package let wakeup: Wakeup
  package let outcomes = Counters<Outcome>()
  let accepts = Counters<Acceptor.Count>()
  fileprivate let heartbeat = Heartbeat(missedMax: 5)
  fileprivate let hasEnded = Atomic(false)
  private let hasPublication = Atomic(false)

  init() throws(SystemError) {
    wakeup = try Wakeup()
  }

  /// Tells the loop that `ActiveNodeCell` has changed, so that it retries its held clients.
  package func announce() {
    hasPublication.store(true, ordering: .releasing)
    wakeup.signal()
  }

  /// The loop calls this for each event of `wakeup`.
  ///
  /// - Returns: whether `announce` was called since the last call.
  package func acknowledge() -> Bool {
    wakeup.clear()
    heartbeat.beat()
    return hasPublication.exchange(false, ordering: .acquiringAndReleasing)
  }
}

/// The HTTP front end or the passthrough port, as the daemon's `Supervisor` sees it.
package protocol Server: Sendable {
  /// The loops of the client ports come first, then any loops of the admin and health ports.
  var groups: [LoopGroup] { get }
  /// How many connections were still in use when the shutdown timeout closed them.
  var forceClosedConnections: Int { get }
  var metrics: [MetricFamily] { get }
  func start(ended: Wakeup) throws(SystemError)
  func report(into traffic: inout Traffic)
}

extension Server {
  package var clientLoops: LoopGroup { groups[0] }
}
