package import Redirect
import Synchronization
package import Sys
package import Telemetry

/// Finds the active node and publishes it, on its own thread named `discovery`.
// Unchecked: only the discovery thread uses `driver`, `hasWarnedOfHosts` and `isFailing`, with two
// exceptions. Any thread may use the loop's waker, and `deinit` runs when no other thread can reach
// this object. All other properties are constants that are Sendable themselves.
package final class DiscoveryThread: @unchecked Sendable {
  /// The shortest time between two reloads. A reload cancels all open requests. If reloads came
  /// faster than responses, no response would ever arrive.
  static let reloadInterval = Duration.seconds(2)
  /// The longest that the thread waits, even when idle, so that `check` soon notices a hang.
  private static let waitMax = Duration.seconds(1)
  /// The thread counts as hung if it has not iterated during this many calls of `check`.
  static let missedChecksMax = 5

  private let configuration: DiscoveryConfiguration
  private let cell: ActiveNodeCell
  private let log: Log
  private let time: TimeSource
  private let findHosts: @Sendable () -> LocalHosts
  private let save: @Sendable (SavedState) -> Void
  private let countClients: @Sendable () -> UInt64
  private let driver: Driver
  private let metrics = DiscoveryMetrics()
  private var hasWarnedOfHosts = false
  private var isFailing = false
  private let isStopping = Atomic(false)
  private let isReloading = Atomic(false)
  private let heartbeat = Heartbeat(missedMax: missedChecksMax)
  private let thread = Mutex<NamedThread?>(nil)

  /// Calls curl_global_init(3), so create it before any other thread can do that.
  ///
  /// - Parameters:
  ///   - save: gets the state after each event, and must not block.
  ///   - countClients: returns the number of requests and relays since the start.
  ///   - findHosts: returns this machine's names and addresses; called at the start, every minute,
  ///     and after `reload`.
  package init(
    _ configuration: DiscoveryConfiguration, cell: ActiveNodeCell, log: Log,
    time: TimeSource = .system, save: @escaping @Sendable (SavedState) -> Void = { _ in },
    countClients: @escaping @Sendable () -> UInt64 = { 0 },
    findHosts: @escaping @Sendable () -> LocalHosts = LocalHosts.current
  ) {
    self.configuration = configuration
    self.cell = cell
    self.log = log
    self.time = time
    self.save = save
    self.countClients = countClients
    self.findHosts = findHosts
    driver = Driver(time: time)
  }

  /// Starts the thread; call it once.
  ///
  /// - Throws: an error if the system refuses a thread.
  package func start() throws(SystemError) {
    var started: NamedThread? = try NamedThread(named: "discovery") { self.run() }
    thread.withLock { $0 = started.take() }
  }

  /// Ends the thread and waits for it. All open requests are cancelled at once.
  ///
  /// - Parameter limit: how long to wait. A thread that hangs for longer ends with the process.
  /// - Returns: whether the thread has ended.
  @discardableResult
  package func stop(within limit: Duration = .seconds(1)) -> Bool {
    isStopping.store(true, ordering: .releasing)
    driver.loop.waker.wake()
    return thread.withLock { $0.take() }?.join(within: limit) ?? true
  }

  /// Notices when the thread hangs, for example while it reads a token from a file system that does
  /// not respond. The health check, the metrics and `--stale-limit` then work as if Consul and the
  /// nodes did not respond. Call it once a second, always on the same thread.
  ///
  /// - Returns: whether the thread runs.
  @discardableResult
  package func check() -> Bool {
    guard heartbeat.check() else {
      if cell.overrideState(nil) { log.warning(.discoveryResumed, "discovery runs again") }
      return true
    }
    let isExpired = cell.load().status.staleAt.map { $0 <= time.now().monotonic } ?? false
    let reason = "a file that discovery reads, or a library, does not return"
    guard cell.overrideState(isExpired ? .expired : .silent, because: "discovery hangs: \(reason)")
    else { return false }
    log.error(
      .discoveryStuck,
      isExpired
        ? "discovery is stuck for longer than --stale-limit; no node is used"
        : "discovery is stuck; keeping the last known state",
      metadata: ["reason": "\(reason)"])
    return false
  }

  /// Reads the token again and queries all servers, but no sooner than two seconds after the last
  /// reload.
  package func reload() {
    isReloading.store(true, ordering: .releasing)
    driver.loop.waker.wake()
  }

  /// Adds the metrics of discovery to `registry`. Call it once.
  package func register(in registry: MetricsRegistry) {
    registry.register { [metrics, cell] in
      metrics.families(cell.load(), at: cell.time.now())
    }
  }

  private func run() {
    let machine = DiscoveryMachine(configuration, cell: cell, log: log, metrics: metrics)
    var nextHostsUpdate = time.now().monotonic
    var nextReload = nextHostsUpdate
    while !isStopping.load(ordering: .acquiring) {
      let start = time.now().monotonic
      var isRequested = false
      if start >= nextReload {
        isRequested = isReloading.exchange(false, ordering: .acquiringAndReleasing)
      }
      if isRequested || start >= nextHostsUpdate {
        nextHostsUpdate = start + LocalHosts.interval
        // Reload if this machine's addresses change, since the target could now be this redirector.
        let isMoved = updateLocalHosts(machine)
        if isRequested || isMoved {
          nextReload = start + Self.reloadInterval
          driver.loop.forgetConnections()
          machine.reload(now: time.now())
        }
      }
      machine.record(clients: countClients(), now: time.now())
      machine.isTargetPaused = cell.isPaused
      driver.send(machine)
      // Beat only after `driver.send`, which withdraws a target that has expired during a hang. A
      // heartbeat tells `check` that the hang is over, and clients then get the published target
      // again. An earlier heartbeat could send them to the expired target.
      heartbeat.beat()
      var deadline = min(nextHostsUpdate, time.now().monotonic + Self.waitMax)
      if isReloading.load(ordering: .acquiring) { deadline = min(deadline, nextReload) }
      driver.receive(machine, until: deadline)
      warnOfFailure()
      save(machine.savedState)
    }
    driver.loop.cancelAll()
  }

  /// Logs an error each time that libcurl becomes unable to wait for responses.
  private func warnOfFailure() {
    if driver.loop.isFailing, !isFailing {
      log.error(
        .discoveryPollFailed,
        """
        discovery cannot wait for responses and polls ten times a second instead: \
        memory or descriptors have run out
        """)
    }
    isFailing = driver.loop.isFailing
  }

  /// Updates this machine's names and addresses. If the kernel does not return the addresses, the
  /// known ones are kept. The failure is logged, because without addresses `TargetGuard` can
  /// recognize this redirector only by name.
  ///
  /// - Returns: whether names or addresses changed.
  private func updateLocalHosts(_ machine: DiscoveryMachine) -> Bool {
    let hosts = findHosts()
    let names = machine.localHosts
    if let failure = hosts.failure {
      if !hasWarnedOfHosts {
        log.warning(
          .localAddressesUnknown,
          """
          this machine's own addresses are unknown: a redirect to itself may go unnoticed; \
          a systemd unit needs AF_NETLINK in RestrictAddressFamilies=, and then a restart
          """,
          metadata: ["reason": "\(failure)"])
      }
      hasWarnedOfHosts = true
      machine.setLocalHosts(names.union(hosts.names), now: time.now())
    } else {
      hasWarnedOfHosts = false
      machine.setLocalHosts(hosts.names, now: time.now())
    }
    return machine.localHosts != names
  }
}
