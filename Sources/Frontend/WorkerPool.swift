package import Sys
import Synchronization
package import Telemetry

/// All workers of the frontend: starts, wakes, drains and joins them.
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
  private let memory = Mutex(MemoryReturn())
  private let hangs = Atomic<Bool>(false)
  /// The reasons for which clients should go to other servers.
  private let leaving = Mutex((isAsked: false, servesNobody: false))
  /// Signalled when the last worker has ended.
  package let finished: Wakeup

  /// Creates the shared state; `start` creates the threads.
  ///
  /// - Throws: the error of eventfd(2) where the process has no descriptors left.
  package init(_ configuration: FrontendConfiguration) throws(SystemError) {
    self.configuration = configuration
    var groups: [WorkerGroup] = []
    for name in Listener.Name.allCases {
      if let part = configuration.part(name) { groups.append(try WorkerGroup(part, name)) }
    }
    self.groups = groups
    controls = groups.flatMap(\.controls)
    state = FrontendState(workers: configuration.workers)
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

  /// Runs one worker on the calling thread, until it has drained.
  private func run(_ control: WorkerControl, of group: WorkerGroup) {
    do throws(SystemError) {
      let worker = try Worker(
        group.configuration, state: state, admission: group.admission, control: control)
      try worker.start()
      worker.run()
    } catch {
      // If one worker cannot start, all of them end: the frontend does not run with only a part of
      // its workers.
      failure.withLock { $0 = error }
      if group.name == .public { state.endAccepting() }
      drain()
    }
    control.end()
    if running.wrappingSubtract(1, ordering: .acquiringAndReleasing).newValue == 0 {
      finished.signal()
    }
  }

  /// Why a worker could not start; nil where all did. After such a failure all workers end, and
  /// `finished` is signalled.
  package var startFailure: SystemError? { failure.withLock { $0 } }

  /// Wakes every worker, because something was published that a held request may wait for.
  package func wake() {
    for control in controls { control.announce() }
  }

  /// Sends clients to other servers, or takes them again: while it is leaving, health checks fail,
  /// and answers close their connections. Connections are accepted all the time. It does nothing
  /// in a drain. It holds for each request that arrives after it has returned.
  package func setLeaving(_ isLeaving: Bool) {
    leaving.withLock { $0.isAsked = isLeaving }
    updateLeaving()
  }

  private func updateLeaving() {
    leaving.withLock { state.setLeaving($0.isAsked || $0.servesNobody) }
  }

  /// Stops accepting connections, finishes open requests, and ends the workers. `finished` is
  /// signalled when the last one has ended.
  package func drain() {
    state.stage = .draining
    for control in controls { control.wakeup.signal() }
  }

  /// Removes the kernel's filter of a storm, for a process that exits without its workers. A socket
  /// of systemd's would keep it until the next process starts.
  package func removeFilters() {
    for listener in configuration.listeners { SegmentFilter.remove(from: listener.socket.number) }
  }

  /// Closes the connections that a drain has not finished.
  package func stop() {
    state.stage = .stopping
    for control in controls { control.wakeup.signal() }
  }

  /// How many connections were closed because a drain had no time left for them.
  package var cutConnections: UInt64 {
    controls.reduce(UInt64(state.unaccepted ?? 0)) { $0 + $1.counts.closed[.drainTimeout] }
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
          help: "Segments that the kernel dropped at the listeners, as of new clients in a storm.",
          [MetricSample(configuration.listeners.reduce(0) { $0 + Double($1.socket.drops) })]),
        MetricFamily(
          "draining", .gauge, help: "1 while new clients should go to other servers, or it stops.",
          [MetricSample(state.stage == .running ? 0 : 1)]),
        MetricFamily(
          "event_loop_busy_ratio", .gauge,
          help: "How much of the time since the last scrape an event loop was busy, from 0 to 1.",
          load.samples(threads.withLock { $0 })),
      ]
  }

  /// Gives memory back to the system if it is time, and checks whether a worker hangs. Call it once
  /// a second. While all workers for clients hang, the pool is leaving: a load balancer that asks
  /// another port would not notice otherwise.
  package func check() {
    returnMemory()
    let hanging = groups.flatMap { group in
      group.controls.filter { !$0.checkSign() }.map { _ in group.name }
    }
    let servesNobody = hanging.count { $0 == .public } == configuration.workers
    if leaving.withLock({ exchange(&$0.servesNobody, with: servesNobody) }) != servesNobody {
      updateLeaving()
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

  private func returnMemory() {
    let (connections, handshakes) = (total(.connections), total(.handshakes))
    let begun = controls.reduce(0) { $0 + $1.takeMostBegun() }
    memory.withLock { memory in
      let isDue = memory.isDue(connections: connections, handshakes: handshakes, of: begun)
      guard isDue || connections > 0 && memory.hasGrown(to: MemoryLimit.residentBytes) else {
        return
      }
      MemoryLimit.returnFreeMemory()
      _ = memory.hasGrown(to: MemoryLimit.residentBytes)
    }
  }

  /// The sum of all workers.
  private func total(_ level: FrontendCounts.Level) -> Int {
    controls.reduce(0) { $0 + Int($1.counts.levels[level]) }
  }

  /// What clients are served; operators and health checks on ports of their own do not count.
  package var traffic: Traffic {
    groups.filter { $0.name == .public }.flatMap(\.controls).map(\.counts).traffic
  }

  /// Whether all workers turn their loops, by the last calls of `check`.
  package var isAlive: Bool { !hangs.load(ordering: .relaxed) }
}

/// Workers that serve the same listeners, and share the limits of connections.
private struct WorkerGroup: Sendable {
  /// That of its listeners.
  let name: Listener.Name
  let configuration: FrontendConfiguration
  /// One for each worker.
  let controls: [WorkerControl]
  let admission: Admission

  init(_ configuration: FrontendConfiguration, _ name: Listener.Name) throws(SystemError) {
    self.name = name
    self.configuration = configuration
    var controls: [WorkerControl] = []
    for _ in 0..<configuration.workers { controls.append(try WorkerControl()) }
    self.controls = controls
    admission = Admission(configuration.limits, wakeups: controls.map(\.wakeup))
  }
}
