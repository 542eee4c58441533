package import Sys
import Synchronization
package import Telemetry

/// All workers of the frontend: starts, wakes, drains, stops and joins them.
///
/// Listeners that are not public have workers of their own, so that operators and health checks
/// never wait behind the handshakes of clients, nor behind each other.
package final class WorkerPool: Sendable {
  private let configuration: FrontendConfiguration
  private let state: FrontendState
  private let groups: [WorkerGroup]
  /// Those of all workers.
  private let controls: [WorkerControl]
  private let running: Atomic<Int>
  private let threads = Mutex<[NamedThread]>([])
  private let failure = Mutex<SystemError?>(nil)
  private let load = WorkerLoad()
  private let memory = Mutex(MemoryTrim())
  private let hangs = Atomic<Bool>(false)
  private let drainReasons = Mutex((isRequested: false, servesNobody: false))
  /// Signalled when the last worker has ended.
  package let finished: Wakeup

  /// Creates the shared state; `start` creates the threads.
  ///
  /// - Throws: the error of eventfd(2) where the process has no descriptors left.
  package init(_ configuration: FrontendConfiguration) throws(SystemError) {
    self.configuration = configuration
    var groups: [WorkerGroup] = []
    for name in Listener.Name.allCases {
      if let part = configuration.part(name) { groups.append(try WorkerGroup(part)) }
    }
    self.groups = groups
    controls = groups.flatMap(\.controls)
    state = FrontendState()
    running = Atomic(controls.count)
    finished = try Wakeup()
  }

  /// Starts a thread for each worker. The listeners are bound already, so connections wait in their
  /// backlogs until then.
  ///
  /// - Throws: the error of pthread_create(3) where the system has no room for another thread.
  package func start() throws(SystemError) {
    for group in groups {
      for (index, control) in group.controls.enumerated() {
        let work = { @Sendable [self] in run(control, of: group) }
        let thread =
          switch group.name {
          case .public: try NamedThread(named: "worker-\(index)", work)
          case .admin: try NamedThread(named: "admin", work)
          case .health: try NamedThread(named: "health", work)
          }
        threads.withLock { $0.append(thread) }
      }
    }
  }

  /// Runs one worker on the calling thread, until it has stopped.
  private func run(_ control: WorkerControl, of group: WorkerGroup) {
    do throws(SystemError) {
      try Worker(group, control: control, state: state).run()
    } catch {
      // If one worker cannot start, all of them end: the frontend does not run with only a part of
      // its workers.
      failure.withLock { $0 = error }
      group.shutdown.workerIsReady(backlog: 0)
      stop()
    }
    control.end()
    if running.wrappingSubtract(1, ordering: .acquiringAndReleasing).newValue == 0 {
      finished.signal()
    }
  }

  /// Why a worker could not start; nil where all did. After such a failure all workers end, and
  /// `finished` is signalled.
  package var startFailure: SystemError? { failure.withLock { $0 } }

  /// The limits of the public listeners, which come first.
  package var sharedLimits: SharedLimits { groups[0].capacity.shared }

  /// Evicts an idle connection of theirs if all slots are taken.
  package func requestEviction() { groups[0].capacity.requestEviction() }

  /// Wakes every worker, because something was published that a held request may wait for.
  package func wake() {
    for control in controls { control.announce() }
  }

  /// Begins or cancels a drain: health checks fail, and responses close their connections, but
  /// every client is still served. It holds for each request that arrives after the call, and does
  /// nothing during a stop.
  package func setDraining(_ isDraining: Bool) {
    drainReasons.withLock { $0.isRequested = isDraining }
    updateDraining()
  }

  private func updateDraining() {
    drainReasons.withLock { state.setDraining($0.isRequested || $0.servesNobody) }
  }

  /// Stops accepting, finishes in-flight requests, and ends the workers. `finished` is signalled
  /// when the last one has ended.
  package func stop() {
    state.stage = .stopping
    for control in controls { control.wakeup.signal() }
  }

  /// Closes the connections that a stop has not finished.
  package func forceClose() {
    state.stage = .forceClosing
    for control in controls { control.wakeup.signal() }
  }

  /// How many clients lost a request to `forceClose`, those in the kernel's backlog included.
  package var forceClosedConnections: UInt64 {
    let unaccepted = groups.first { $0.name == .public }?.shutdown.unaccepted ?? 0
    return controls.reduce(UInt64(unaccepted)) { $0 + $1.counts.closed[.shutdownTimeout] }
  }

  /// Waits for the workers' threads to end. Call it after `finished` was signalled.
  package func join() {
    for thread in threads.withLock({ $0 }) { thread.join() }
  }

  /// The metrics of all workers together, for `/metrics`.
  package func metrics() -> [MetricFamily] {
    controls.map(\.counts).families(
      listeners: Set(configuration.listeners.map(\.name)), log: configuration.logWriter) + [
        MetricFamily(
          "connections_active", .gauge, help: "Connections open now.",
          groups.flatMap { $0.controls.map(\.counts).openConnections(of: $0.name) }),
        MetricFamily(
          "listen_drops_total", .counter,
          help: "Segments that the kernel dropped at the listeners, as when a backlog was full.",
          [MetricSample(configuration.listeners.reduce(0) { $0 + Double($1.socket.drops) })]),
        MetricFamily(
          "draining", .gauge, help: "1 during a drain or a stop.",
          [MetricSample(state.stage == .running ? 0 : 1)]),
        MetricFamily(
          "event_loop_busy_ratio", .gauge,
          help: "How much of the time since the last scrape an event loop was busy, from 0 to 1.",
          load.samples(threads.withLock { $0 })),
      ]
  }

  /// Gives memory back to the system if it is time, and checks whether a worker hangs. Call it once
  /// a second. While all workers for clients hang, the pool drains: a load balancer that checks
  /// another port would not notice otherwise.
  package func check() {
    trimMemory()
    let hanging = groups.flatMap { group in
      group.controls.filter { !$0.checkHeartbeat() }.map { _ in group.name }
    }
    let servesNobody = hanging.count { $0 == .public } == configuration.workers
    if drainReasons.withLock({ exchange(&$0.servesNobody, with: servesNobody) }) != servesNobody {
      updateDraining()
    }
    let hung = hangs.exchange(!hanging.isEmpty, ordering: .relaxed)
    if let name = hanging.first, !hung {
      configuration.log.error(
        .workerStuck, "a worker is stuck; health checks fail while no worker serves clients",
        metadata: ["listener": "\(name.rawValue)"])
    } else if hanging.isEmpty, hung {
      configuration.log.warning(.workerRecovered, "all workers run again")
    }
  }

  private func trimMemory() {
    let connections = controls.reduce(0) { $0 + Int($1.counts.levels[.connections]) }
    memory.withLock { memory in
      guard memory.isDue(connections: connections, residentBytes: MemoryLimit.residentBytes)
      else { return }
      MemoryLimit.returnFreeMemory()
      memory.didTrim(connections: connections, residentBytes: MemoryLimit.residentBytes)
    }
  }

  /// What clients are served; operators and health checks on ports of their own do not count.
  package var traffic: Traffic {
    groups.filter { $0.name == .public }.flatMap(\.controls).map(\.counts).traffic
  }

  /// Whether all workers run their loops, by the last calls of `check`.
  package var isAlive: Bool { !hangs.load(ordering: .relaxed) }
}
