package import Redirect
import Synchronization
package import Sys
package import Telemetry

/// Finds the active node and publishes it, on its own thread named `discovery`.
// Unchecked: only the discovery thread uses `loop`, `hasWarnedOfHosts` and `isFailing`, with two
// exceptions. Any thread may use the loop's waker, and `deinit` runs when no other thread can reach
// this object. All other properties are constants that are Sendable themselves.
package final class DiscoveryThread: @unchecked Sendable {
  /// The shortest time between two reloads. A reload gives up all open questions. If reloads came
  /// faster than answers, no answer would ever arrive, and each reload would leave behind a lookup
  /// that libcurl cannot stop.
  static let reloadInterval = Duration.seconds(2)
  /// The longest wait of the thread, also if there is nothing to do: so it is soon known to hang.
  private static let waitMax = Duration.seconds(1)
  /// The thread hangs if it has not turned since this many calls of `check`.
  static let missedChecksMax = 5

  private let configuration: DiscoveryConfiguration
  private let cell: ActiveNodeCell
  private let log: Log
  private let time: TimeSource
  private let findHosts: @Sendable () -> LocalHosts
  private let loop: TransferLoop
  private let lookups: Resolver
  private let metrics = DiscoveryMetrics()
  private var hasWarnedOfHosts = false
  private var isFailing = false
  private let isStopping = Atomic(false)
  private let isReloading = Atomic(false)
  private let heartbeat = Heartbeat(missedMax: missedChecksMax)
  private let thread = Mutex<NamedThread?>(nil)

  /// Calls curl_global_init(3), so create it before any other thread can do that.
  ///
  /// - Parameter findHosts: returns this machine's names and addresses; called at the start, every
  ///   minute, and after `reload`.
  package init(
    _ configuration: DiscoveryConfiguration, cell: ActiveNodeCell, log: Log,
    time: TimeSource = .system, findHosts: @escaping @Sendable () -> LocalHosts = LocalHosts.current
  ) {
    self.configuration = configuration
    self.cell = cell
    self.log = log
    self.time = time
    self.findHosts = findHosts
    loop = TransferLoop()
    lookups = Resolver(waking: loop.waker)
  }

  /// Starts the thread; call it once.
  ///
  /// - Throws: an error if the system refuses a thread.
  package func start() throws(SystemError) {
    var started: NamedThread? = try NamedThread(named: "discovery") { self.run() }
    thread.withLock { $0 = started.take() }
  }

  /// Ends the thread and waits for it. All open questions are given up at once.
  ///
  /// - Parameter limit: how long to wait. A thread that hangs for longer ends with the process.
  /// - Returns: whether the thread has ended.
  @discardableResult
  package func stop(within limit: Duration = .seconds(1)) -> Bool {
    isStopping.store(true, ordering: .releasing)
    loop.waker.wake()
    return thread.withLock { $0.take() }?.join(within: limit) ?? true
  }

  /// Notices when the thread hangs, for example because it reads a token from a file system that
  /// does not answer. Health, metrics and `--stale-limit` then work as if no source answered. Call
  /// it once a second, always on the same thread.
  ///
  /// - Returns: whether the thread runs.
  @discardableResult
  package func check() -> Bool {
    guard heartbeat.check() else {
      if cell.overrule(nil) { log.warning(.discoveryResumed, "discovery runs again") }
      return true
    }
    let age = cell.load().status.lastKnown.map { time.now().monotonic - $0.monotonic }
    let limit = configuration.staleLimit
    let isExpired = limit > .zero && age.map { $0 >= limit } ?? false
    let reason = "a file that discovery reads, or a library, does not return"
    guard cell.overrule(isExpired ? .expired : .silent, because: "discovery hangs: \(reason)")
    else { return false }
    log.error(
      .discoveryStuck,
      isExpired
        ? "discovery is stuck for longer than --stale-limit; no node is used"
        : "discovery is stuck; keeping the last known state",
      metadata: ["reason": "\(reason)"])
    return false
  }

  /// Reads the token again and asks all servers at once, or as soon as the last reload is two
  /// seconds old.
  package func reload() {
    isReloading.store(true, ordering: .releasing)
    loop.waker.wake()
  }

  /// Adds the metrics of discovery to `registry`. Call it once.
  package func register(in registry: MetricsRegistry) {
    registry.register { [metrics, cell] in
      metrics.families(cell.load(), at: cell.time.now())
    }
  }

  private func run() {
    let machine = DiscoveryMachine(configuration, cell: cell, log: log, metrics: metrics) {
      Double.random(in: 0..<1)
    }
    var nextLook = time.now().monotonic
    var nextReload = nextLook
    while !isStopping.load(ordering: .acquiring) {
      let start = time.now().monotonic
      let isAsked =
        start >= nextReload && isReloading.exchange(false, ordering: .acquiringAndReleasing)
      if isAsked || start >= nextLook {
        nextLook = start + LocalHosts.interval
        // If this machine has a new address, the published node could be this redirector itself.
        let isMoved = lookAround(machine)
        if isAsked || isMoved {
          nextReload = start + Self.reloadInterval
          loop.forgetConnections()
          machine.reload(now: time.now())
        }
      }
      let now = time.now()
      let due = machine.due(now: now)
      // `due` has withdrawn a node that expired while the thread hung. Main may be silent again.
      heartbeat.beat()
      for (question, request) in due { loop.start(request, for: question) }
      for question in machine.lookupsDue(now: now) { lookups.start(question) }
      var next = min(machine.nextAt ?? nextLook, nextLook)
      if isReloading.load(ordering: .acquiring) { next = min(next, nextReload) }
      let events = loop.turn(timeout: min(max(.zero, next - now.monotonic), Self.waitMax))
      for question in events.ended { machine.connectionEnded(question, now: time.now()) }
      for (question, result) in events.finished {
        machine.take(result, to: question, now: time.now())
      }
      machine.take(lookups.takeFinished(), now: time.now())
      if machine.hasMovedNodes { isReloading.store(true, ordering: .releasing) }
      warnOfFailure()
    }
    loop.cancelAll()
  }

  /// Logs that libcurl cannot wait for answers: once, until it can wait again.
  private func warnOfFailure() {
    if loop.isFailing, !isFailing {
      log.error(
        .discoveryPollFailed,
        """
        discovery cannot wait for responses and polls ten times a second instead: \
        memory or descriptors have run out
        """)
    }
    isFailing = loop.isFailing
  }

  /// Updates this machine's names and addresses. If the kernel does not return the addresses, the
  /// known ones stay in use. This is logged, because without any the guard against redirects to
  /// ourselves can compare names only.
  ///
  /// - Returns: whether names or addresses changed.
  private func lookAround(_ machine: DiscoveryMachine) -> Bool {
    let hosts = findHosts()
    let names = machine.localHosts
    if let failure = hosts.failure {
      if !hasWarnedOfHosts {
        log.warning(
          .localAddressesUnknown,
          """
          this machine's own addresses are unknown: a redirect to itself may go unnoticed; \
          a systemd unit needs AF_NETLINK in RestrictAddressFamilies=
          """,
          metadata: ["reason": "\(failure)"])
      }
      hasWarnedOfHosts = true
      machine.localHosts = names.union(hosts.names)
    } else {
      hasWarnedOfHosts = false
      machine.localHosts = hosts.names
    }
    return machine.localHosts != names
  }
}
