package import Configuration
import Discovery
import Frontend
import Glibc
import Passthrough
import Redirect
import Serving
import Status
import Sys
import TLS
import Telemetry

/// Serves until a signal stops the process.
package func serve(_ configuration: DaemonConfiguration) throws(StartupError) -> ExitCode {
  do {
    return try Supervisor(configuration).run()
  } catch {
    throw configuration.settings.locate(error)
  }
}

/// Owns everything that runs: starts it in order, handles signals, and stops it in order.
///
/// SIGTERM and SIGINT finish open requests and exit; a second one exits immediately. SIGHUP reads
/// certificates, keys and tokens again. SIGUSR1 turns the log on, SIGUSR2 turns it off. SIGRTMIN+1
/// starts a drain, SIGRTMIN+2 cancels it.
///
/// ```
/// main thread     Supervisor: signals, drain
/// credentials     TLSReloader ── publishes ──► TLSContext ── loaded by ──► workers
/// discovery       DiscoveryThread ── publishes ──► ActiveNodeCell ── wakes ──► workers
/// lookup          Resolver ── results ──► DiscoveryThread
/// worker-0…n      Worker: connections, RedirectResponder ── loads from ──► ActiveNodeCell
/// relay-0…n       RelayLoop: passthrough connections ── loads from ──► ActiveNodeCell
/// admin, health   Worker: AdminResponder, for --admin and --health-listen
/// state           StateFile
/// log             LogWriter
/// ```
final class Supervisor {
  // The poller's tokens: signals, the end of a loop, and the end of a reload.
  private static let signalsToken: UInt64 = 1
  private static let finishedToken: UInt64 = 2
  private static let reloadedToken: UInt64 = 3
  /// The longest time from the end of a drain to that of the process. It takes six seconds to know
  /// that a worker hangs.
  private static let endTimeMax = Duration.seconds(8)

  private let configuration: DaemonConfiguration
  private let signals: SignalReader
  private let logWriter: LogWriter
  private let log: Log
  /// For the lines about the start and the stop that are logged at every level.
  private let lifecycleLog: Log
  private let cell: ActiveNodeCell
  private let processHealth = Published(ProcessHealth(since: .now()))
  private let lifecycle: Lifecycle
  private let pauses: PauseControl
  private var failoverLog: FailoverLog
  private let discovery: DiscoveryThread
  private let stateFile: StateFile?
  private let servers: [any Server]
  private let passthrough: PassthroughServer?
  private let loopEnded: Wakeup
  /// Nil without a TLS listener or an outbound client certificate.
  private let credentials: TLSReloader?
  /// Nil without `NOTIFY_SOCKET`.
  private let service: SystemdNotifier?
  private var memory = MemoryTrim()
  /// systemd has been sent `RELOADING=1`, and not yet `READY=1`.
  private var isReadyPending = false
  /// When to check again whether another thread hangs.
  private var nextCheck = MonotonicTime.now()

  /// Prepares everything and binds the listeners. No thread is started yet.
  ///
  /// - Throws: one line that names the option or the file, with its exit code.
  init(_ configuration: DaemonConfiguration) throws(StartupError) {
    self.configuration = configuration
    MemoryLimit.limitArenas(to: configuration.connections.arenasMax(workers: configuration.workers))
    // The limits for connections are calculated from the raised limit.
    let fix = "RLIMIT_NOFILE: set the soft limit to the hard one (LimitNOFILE= in a unit)"
    try Self.orSystemError(fix) { () throws(SystemError) in try FileDescriptor.raiseLimit() }
    FileDescriptor.growTable()
    let environment = configuration.environment
    let style = LogWriter.styleOfStandardError(journalStream: environment["JOURNAL_STREAM"])
    logWriter = try Self.orSystemError("log") { () throws(SystemError) in
      try LogWriter(descriptor: STDERR_FILENO, style: style, format: configuration.logFormat)
    }
    logWriter.write(configuration.startupLine)
    log = Log.lines(logWriter, level: configuration.logLevel)
    lifecycleLog = Log.lines(logWriter, level: .info)
    lifecycle = Lifecycle(log: log)
    service = SystemdNotifier(environment: environment, log: log)
    cell = ActiveNodeCell(status: configuration.discovery.initialStatus, time: .system)
    let metrics = MetricsRegistry()
    registerProcess(in: metrics)
    pauses = PauseControl(cell: cell, log: log, metrics: metrics)
    failoverLog = FailoverLog(log)
    credentials = try TLSReloader(configuration, log: log, logWriter: logWriter, metrics: metrics)
    var discoveryConfiguration = configuration.discovery
    if let path = configuration.stateFile {
      discoveryConfiguration.saved = StateFile.read(
        path, or: discoveryConfiguration.saved, log: log)
    }
    // Until here, SIGTERM ends the process at once, because reading a file may take long. No thread
    // has started yet: each one inherits the blocked signals.
    signals = try Self.orSystemError("signals") { () throws(SystemError) in
      try SignalReader([
        SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2, SignalReader.drain, SignalReader.undrain,
        SignalReader.ignored,
      ])
    }
    let sockets = try configuration.bindSockets()
    let listeners = configuration.httpListeners(
      sockets, cell: cell, contexts: credentials?.contexts, tlsStatus: credentials?.status,
      processHealth: processHealth, lifecycle: lifecycle, pauses: pauses, metrics: metrics, log: log
    )
    for (endpoint, socket) in sockets {
      let address = endpoint.unixAddress.map { "unix:\($0)" } ?? "\(socket.address)"
      let isTLS = endpoint.name == .public && configuration.tls != nil
      lifecycleLog.info(
        .listening, "listening",
        metadata: [
          "address": "\(address)", "listener": "\(endpoint.name.rawValue)",
          "transport": endpoint.name == .passthrough ? "tcp" : isTLS ? "tls" : "plain",
        ])
    }
    discoveryConfiguration.targets.listeners = sockets.map(\.socket.address)
    stateFile = try Self.orSystemError("--state-file") { [log] () throws(SystemError) in
      try configuration.stateFile.map { path throws(SystemError) in
        try StateFile(path: path, log: log)
      }
    }
    discovery = DiscoveryThread(
      discoveryConfiguration, cell: cell, log: log, save: { [stateFile] in stateFile?.update($0) })
    discovery.register(in: metrics)
    let frontend = FrontendConfiguration(
      listeners: listeners, workers: configuration.workers, limits: configuration.limits,
      accessLog: configuration.accessLog, log: log, logWriter: logWriter)
    loopEnded = try Self.orSystemError("workers") { () throws(SystemError) in try Wakeup() }
    let pool = try Self.orSystemError("workers") { [lifecycle] () throws(SystemError) in
      try WorkerPool(frontend, lifecycle: lifecycle)
    }
    passthrough = try Self.orSystemError("workers") {
      [cell, log, logWriter] () throws(SystemError) in
      guard let settings = configuration.passthrough else { return nil }
      return try PassthroughServer(
        settings, listeners: sockets.filter { $0.endpoint.name == .passthrough }.map(\.socket),
        beside: pool.groups[0], limits: pool.sharedLimits, cell: cell, log: log,
        accessLog: logWriter)
    }
    servers = if let passthrough { [pool, passthrough] } else { [pool] }
    metrics.register { [servers, groups] in servers.flatMap(\.metrics) + groups.metrics }
    cell.observe { [servers] in for server in servers { server.groups[0].announce() } }
  }

  private var groups: [LoopGroup] { servers.flatMap(\.groups) }

  /// - Throws: the system error of a thread that cannot start.
  func run() throws(StartupError) -> ExitCode {
    try Self.orSystemError("log") { () throws(SystemError) in try logWriter.start() }
    reportLimit()
    try Self.orSystemError("threads") { () throws(SystemError) in
      // Discovery first, because it waits for others.
      try discovery.start()
      try stateFile?.start()
      try credentials?.start()
      for server in servers { try server.start(ended: loopEnded) }
    }
    service?.ready()
    if configuration.isLogDisabled { switchLog(isEnabled: false) }
    try Self.orSystemError("signals") { () throws(SystemError) in try handleSignals() }
    for group in groups { group.join() }
    // Nobody reads signals from here on, so a second one ends the process by itself.
    SignalReader.unblock([SIGTERM, SIGINT])
    if !discovery.stop(within: joinTimeout) {
      log.warning(.threadAbandoned, "discovery is stuck; exiting without it")
    }
    stateFile?.stop(within: joinTimeout)
    // A journal may pause for a while, and the last lines are often the most useful ones.
    defer { logWriter.stop(within: joinTimeout) }
    if let failure = groups.compactMap(\.error).first {
      throw StartupError(exitCode: .osError, message: "workers: \(failure)")
    }
    if let count = passthrough?.quietConnectionsClosed, count > 0 {
      lifecycleLog.info(
        .quietRelaysClosed, "closed passthrough connections that were quiet",
        metadata: ["connections": "\(count)"])
    }
    let forceClosed = servers.reduce(0) {
      $0 + $1.forceClosedConnections + $1.groups[0].shutdown.unaccepted
    }
    if forceClosed > 0 {
      log.warning(
        .requestsDropped, "stopped before all requests were finished",
        metadata: ["connections": "\(forceClosed)"])
      return .requestsDropped
    }
    lifecycleLog.info(.stopped, "stopped")
    return .success
  }

  private func reportLimit() {
    log.info(
      .connectionLimit, "connection limit set",
      metadata: [
        "connections": "\(configuration.limits.capacity.connections)",
        "from": "\(configuration.connections.source)",
        "bytes_each": "\(configuration.connections.bytesEach)",
      ])
    for warning in configuration.warnings { log.warning(.configWarning, "\(warning)") }
  }

  /// Handles signals until every worker has ended.
  private func handleSignals() throws(SystemError) {
    let poller = try Poller()
    try poller.add(signals.fileDescriptor, .read, token: Self.signalsToken)
    try poller.add(loopEnded.fileDescriptor, .read, token: Self.finishedToken)
    if let credentials {
      try poller.add(credentials.reloaded.fileDescriptor, .read, token: Self.reloadedToken)
    }
    while !groups.allSatisfy(\.hasEnded) {
      let times = [nextCheck, service?.nextWatchdog, stageEnd, pauses.deadline].compactMap(\.self)
      let count = try poller.wait(until: times.min() ?? nextCheck)
      for index in 0..<count {
        switch poller.event(index).token {
        case Self.finishedToken:
          loopEnded.clear()
          // The process does not run with only some of its loops.
          if groups.contains(where: { $0.error != nil }) { enter(.forceClosing) }
        case Self.reloadedToken: endReload()
        default: handle(try signals.next())
        }
      }
      if groups.allSatisfy(\.hasEnded) { return }
      advanceShutdown()
      pauses.expire()
      for report in cell.finishFailoverReports() { failoverLog.write(report, now: .now()) }
      if MonotonicTime.now() >= nextCheck { checkThreads() }
      service?.tick(readiness, connections: traffic.connections, isAlive: areLoopsAlive)
    }
  }

  private func checkThreads() {
    nextCheck = .now() + .seconds(1)
    let isDiscoveryAlive = discovery.check()
    credentials?.check()
    for group in groups {
      group.checkHeartbeats()
      group.checkOutcomes(now: .now())
    }
    lifecycle.setStalled(
      servers.map { $0.groups[0] }.contains { $0.stuckLoops == $0.controls.count })
    if lifecycle.stage == .forceClosing, !areLoopsAlive {
      exitWithoutWorkers(
        .threadAbandoned, "a worker is stuck; exiting without it",
        code: ExitCode.requestsDropped.rawValue)
    }
    memory.trimIfDue(connections: groups[0].slots.inUse)
    processHealth.update { [traffic] in
      $0.certificateRejections = credentials?.status.load().rejections ?? []
      $0.listenerProblems = groups.compactMap(\.problem)
      $0.recordHeartbeat(
        areThreadsAlive: areLoopsAlive && isDiscoveryAlive,
        hasFailedReload: credentials?.status.load().hasFailedReload ?? false,
        tlsWarnings: credentials?.status.load().warnings ?? [], traffic, at: .now())
    }
  }

  private var areLoopsAlive: Bool { groups.allSatisfy { $0.stuckLoops == 0 } }

  private var traffic: Traffic {
    var traffic = Traffic()
    for server in servers { server.report(into: &traffic) }
    traffic.droppedLogLines = logWriter.droppedLines
    return traffic
  }

  private var readiness: Readiness {
    Readiness(
      cell.load(), settings: configuration.redirectSettings(log: log), now: cell.time.now(),
      isDraining: lifecycle.stage != .running)
  }

  private func handle(_ signal: Int32) {
    switch signal {
    case SIGHUP:
      service?.reloading()
      isReadyPending = true
      discovery.reload()
      credentials?.reload()
      endReload()
    case SIGUSR1, SIGUSR2:
      switchLog(isEnabled: signal == SIGUSR1)
    case SignalReader.drain, SignalReader.undrain:
      lifecycle.setDraining(signal == SignalReader.drain, now: .now())
    case SignalReader.ignored: break
    default:
      if lifecycle.stage.isFinal {
        // The exit code that a shell reports for a process that the signal itself ended.
        exitWithoutWorkers(.forcedExit, "second signal: exiting immediately", code: 128 + signal)
      }
      // Health checks fail before systemd is notified.
      lifecycle.shutDown(now: .now())
      log.info(.stopping, "stopping: finishing in-flight requests")
      let drainTime = Duration.nanoseconds(configuration.limits.timeouts.shutdown.nanoseconds)
      service?.stopping(within: configuration.drainDelay + drainTime + Self.endTimeMax)
      advanceShutdown()
    }
  }

  // MARK: Shutdown

  private var areRelaysFinished: Bool { passthrough?.groups[0].hasEnded ?? true }

  /// When the next stage of the shutdown is due.
  private var stageEnd: MonotonicTime? {
    switch lifecycle.stage {
    case .draining(let since, isFinal: true): since + configuration.drainDelay
    case .finishingRelays(let schedule): areRelaysFinished ? .zero : schedule.lastSecond
    case .stopping(let schedule): schedule.deadline
    case .running, .draining, .forceClosing: nil
    }
  }

  /// How long the exit waits for another thread: a second, if `--shutdown-timeout` has that left,
  /// and always long enough for one that does not hang.
  private var joinTimeout: Duration {
    max(.milliseconds(100), min(.seconds(1), stageEnd.map { $0 - .now() } ?? .zero))
  }

  private func advanceShutdown() {
    let now = MonotonicTime.now()
    guard let end = stageEnd, now >= end else { return }
    switch lifecycle.stage {
    case .draining:
      let timeout = Duration.nanoseconds(configuration.limits.timeouts.shutdown.nanoseconds)
      let schedule = StopSchedule(start: now, timeout: timeout)
      enter(areRelaysFinished ? .stopping(schedule) : .finishingRelays(schedule))
    case .finishingRelays(let schedule):
      enter(.stopping(schedule))
    case .stopping:
      log.warning(.shutdownTimeout, "shutdown timeout: force-closing open connections")
      enter(.forceClosing)
      // Workers that do not hang have until then to respond to their held requests.
      nextCheck = now + .seconds(1)
    case .running, .forceClosing: break
    }
  }

  private func enter(_ stage: Lifecycle.Stage) {
    lifecycle.enter(stage)
    for group in groups { group.wake() }
  }

  /// Notifies systemd once no reload is in progress.
  private func endReload() {
    credentials?.reloaded.clear()
    if credentials?.isReloading != true, exchange(&isReadyPending, with: false) { service?.ready() }
  }

  private func switchLog(isEnabled: Bool) {
    // Both messages are written while the log is on.
    logWriter.isEnabled = true
    if isEnabled {
      log.warning(
        .loggingEnabled, "logging enabled; SIGUSR2 disables it", metadata: ["pid": "\(getpid())"])
    } else {
      log.warning(
        .loggingDisabled, "logging disabled; SIGUSR1 enables it", metadata: ["pid": "\(getpid())"])
      logWriter.isEnabled = false
    }
  }

  private func exitWithoutWorkers(_ event: Event, _ reason: Log.Message, code: Int32) -> Never {
    log.warning(event, reason)
    logWriter.stop(within: .milliseconds(50))
    exit(code)
  }

  private static func orSystemError<Result>(
    _ what: String, _ body: () throws(SystemError) -> Result
  ) throws(StartupError) -> Result {
    do {
      return try body()
    } catch {
      throw StartupError(exitCode: .osError, message: "\(what): \(error)")
    }
  }
}
