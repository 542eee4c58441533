import Discovery
import Frontend
import Glibc
import Redirect
import Status
import Sys
import TLS
import Telemetry

/// Owns everything that runs: starts it in order, handles signals, and stops it in order.
///
/// SIGTERM and SIGINT finish open requests and exit; a second one exits at once. SIGHUP reads
/// certificates, keys and tokens again. SIGUSR1 turns the log on, SIGUSR2 turns it off. SIGRTMIN+1
/// sends new clients to other servers, SIGRTMIN+2 takes them again.
///
/// ```
/// main thread     Supervisor: signals, drain
/// credentials     CredentialThread ── publishes ──► TLSContext ── loaded by ──► workers
/// discovery       DiscoveryThread ── publishes ──► ActiveNodeCell ── wakes ──► workers
/// lookup          NameLookups ── answers ──► DiscoveryThread
/// worker-0…n      Worker: connections, RedirectResponder ── loads from ──► ActiveNodeCell
/// admin, health   Worker: OperationsResponder, for --admin and --health-listen
/// log             LogWriter
/// ```
final class Supervisor {
  // The poller's tokens: signals, the end of all workers, and the end of a reload.
  private static let signalsToken: UInt64 = 1
  private static let finishedToken: UInt64 = 2
  private static let reloadedToken: UInt64 = 3
  /// The longest time from the end of a drain to that of the process. It takes six seconds to know
  /// that a worker hangs.
  private static let endTimeMax = Duration.seconds(8)

  private let configuration: Configuration
  private let signals: SignalReader
  private let logWriter: LogWriter
  private let log: Log
  private let cell: ActiveNodeCell
  /// How the process is doing, for operators.
  private let pulse = Published(Pulse(since: .now()))
  /// What operators asked for last over `--admin`, for `SignalReader.drainRequest`.
  private let wantsDrain = Published(false)
  private let discovery: DiscoveryThread
  private let pool: WorkerPool
  /// Keeps the TLS files up to date; nil if the public listeners serve plain HTTP.
  private let credentials: CredentialThread?
  /// Nil if no service manager wants to be told.
  private let service: ServiceLink?
  /// Since when new clients are sent to other servers; nil while they are welcome.
  private var leavingSince: MonotonicTime?
  /// A signal has stopped the process.
  private var isStopping = false
  /// When connections that are still open are closed; nil until the workers drain.
  private var drainEnd: MonotonicTime?
  private var isCutting = false
  /// When to check again whether another thread hangs.
  private var nextCheck = MonotonicTime.now()

  /// Prepares everything and binds the listeners. No thread is started yet.
  ///
  /// - Parameter start: the first line of the log.
  /// - Throws: one line that names the option or the file, with its exit code.
  init(
    _ configuration: Configuration, start: LogLine, environment: [String: String]
  ) throws(StartupError) {
    self.configuration = configuration
    MemoryLimit.limitArenas(to: configuration.connections.arenasMax(workers: configuration.workers))
    // The limits for connections are calculated from the raised limit.
    let mend = "RLIMIT_NOFILE: set the soft limit to the hard one (LimitNOFILE= in a unit)"
    try Self.orSystemError(mend) { () throws(SystemError) in try FileDescriptor.raiseLimit() }
    FileDescriptor.growTable()
    let style = LogWriter.styleOfStandardError(journalStream: configuration.journalStream)
    logWriter = try Self.orSystemError("log") { () throws(SystemError) in
      try LogWriter(descriptor: STDERR_FILENO, style: style, format: configuration.logFormat)
    }
    logWriter.write(start)
    log = Log.lines(logWriter, level: configuration.logLevel)
    service = ServiceLink(environment: environment, log: log)
    cell = ActiveNodeCell(
      status: DiscoveryStatus(source: configuration.consulHostPort == nil ? .probe : .consul),
      time: .system)
    let metrics = MetricsRegistry()
    registerProcess(in: metrics)
    credentials = try configuration.tls.map { [log, logWriter] (tls) throws(StartupError) in
      try CredentialThread(
        tls, watchesFiles: configuration.watchesCredentials, log: log, logWriter: logWriter,
        metrics: metrics)
    }
    // Until here, SIGTERM ends the process at once, because reading a file may take long. No thread
    // has started yet: each one inherits the blocked signals.
    signals = try Self.orSystemError("signals") { () throws(SystemError) in
      try SignalReader([
        SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2, SignalReader.drain, SignalReader.undrain,
        SignalReader.drainRequest,
      ])
    }
    var wanted = configuration.discovery
    let shown = ShownCertificates(
      wanted.certificateFiles, log: log, logWriter: logWriter, metrics: metrics)
    let listeners = try configuration.bindListeners(
      cell: cell, contexts: credentials?.contexts, shownCertificates: shown, pulse: pulse,
      wantsDrain: wantsDrain, metrics: metrics, log: log)
    wanted.targets.listeners = listeners.map(\.socket.address)
    // Discovery looks for its own addresses every minute.
    discovery = DiscoveryThread(wanted, cell: cell, log: log) {
      shown.check()
      return LocalHosts.current()
    }
    discovery.register(in: metrics)
    let frontend = FrontendConfiguration(
      listeners: listeners, workers: configuration.workers, limits: configuration.limits,
      accessLog: configuration.accessLog, log: log, logWriter: logWriter)
    let pool = try Self.orSystemError("workers") { () throws(SystemError) in
      try WorkerPool(frontend)
    }
    self.pool = pool
    metrics.register { [pool] in pool.metrics() }
    cell.observe { [pool] in pool.wake() }
  }

  /// Serves until a signal stops the process.
  ///
  /// - Throws: what the operating system refuses while the threads start.
  func run() throws(StartupError) -> ExitCode {
    try Self.orSystemError("log") { () throws(SystemError) in try logWriter.start() }
    reportLimit()
    try Self.orSystemError("threads") { () throws(SystemError) in
      // Discovery first, because it waits for others.
      try discovery.start()
      try credentials?.start()
      try pool.start()
    }
    service?.ready()
    disableLogIfAsked()
    try Self.orSystemError("signals") { () throws(SystemError) in try answerSignals() }
    pool.join()
    // Nobody reads signals from here on, so a second one ends the process by itself.
    SignalReader.unblock([SIGTERM, SIGINT])
    if !discovery.stop(within: patience) {
      log.warning(.threadAbandoned, "discovery is stuck; exiting without it")
    }
    // A journal may pause for a while, and the last lines are often the ones that are wanted.
    defer { logWriter.stop(within: patience) }
    if let failure = pool.startFailure {
      throw StartupError(exitCode: .osError, message: "workers: \(failure)")
    }
    let cut = pool.forceClosedConnections
    if cut > 0 {
      log.warning(
        .requestsDropped, "stopped before all requests were finished",
        metadata: ["connections": "\(cut)"])
      return .cut
    }
    log.info(.stopped, "stopped")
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
    for finding in configuration.findings { log.warning(.configWarning, "\(finding)") }
  }

  private func disableLogIfAsked() {
    guard configuration.isLogDisabled else { return }
    log.warning(
      .loggingDisabled, "logging disabled; SIGUSR1 enables it", metadata: ["pid": "\(getpid())"])
    logWriter.isEnabled = false
  }

  /// Handles signals until every worker has ended.
  private func answerSignals() throws(SystemError) {
    let poller = try Poller()
    try poller.add(signals.fileDescriptor, .read, token: Self.signalsToken)
    try poller.add(pool.finished.fileDescriptor, .read, token: Self.finishedToken)
    if let credentials {
      try poller.add(credentials.reloaded.fileDescriptor, .read, token: Self.reloadedToken)
    }
    while true {
      let times = [nextCheck, service?.nextSign, leavingEnd, isCutting ? nil : drainEnd]
        .compactMap(\.self)
      let count = try poller.wait(until: times.min() ?? nextCheck)
      for index in 0..<count {
        switch poller.event(index).token {
        case Self.finishedToken: return
        case Self.reloadedToken: endReload()
        default: answer(try signals.next())
        }
      }
      endStages()
      if MonotonicTime.now() >= nextCheck {
        nextCheck = .now() + .seconds(1)
        let isSearching = discovery.check()
        credentials?.check()
        pool.check()
        if isCutting, !pool.isAlive {
          exitWithoutWorkers(
            .threadAbandoned, "a worker is stuck; exiting without it", code: ExitCode.cut.rawValue)
        }
        var traffic = pool.traffic
        traffic.lostLines = logWriter.droppedLines
        pulse.update { [traffic] in
          $0.renew(
            areThreadsAlive: pool.isAlive && isSearching,
            hasFailedReload: credentials?.counts.hasFailed ?? false,
            flaws: credentials?.counts.flaws ?? [], traffic, at: .now())
        }
      }
      service?.turn(readiness, connections: pool.traffic.connections, isAlive: pool.isAlive)
    }
  }

  private var readiness: Readiness {
    Readiness(
      cell.load(), settings: configuration.redirectSettings(log: log), now: cell.time.now(),
      isDraining: leavingSince != nil)
  }

  private func answer(_ signal: Int32) {
    switch signal {
    case SIGHUP:
      service?.reloading()
      discovery.reload()
      credentials?.reload()
      endReload()
    case SIGUSR1, SIGUSR2:
      switchLog(isEnabled: signal == SIGUSR1)
    case SignalReader.drain, SignalReader.undrain:
      if !isStopping { switchDrain(isOn: signal == SignalReader.drain) }
    case SignalReader.drainRequest:
      if !isStopping { switchDrain(isOn: wantsDrain.load()) }
    default:
      if isStopping { exitAtOnce(signal) }
      isStopping = true
      // Load balancers have had the time since an earlier drain. Nobody is told before it is true.
      if leavingSince == nil { setLeaving(true) }
      pulse.update { $0.isStopping = true }
      log.info(.stopping, "stopping: finishing in-flight requests")
      let drainTime = Duration.nanoseconds(configuration.limits.timeouts.shutdown.nanoseconds)
      service?.stopping(within: configuration.drainDelay + drainTime + Self.endTimeMax)
      endStages()
    }
  }

  // MARK: Stages of a stop

  private func switchDrain(isOn: Bool) {
    guard isOn != (leavingSince != nil) else { return }
    setLeaving(isOn)
    if isOn {
      log.warning(
        .drainStarted,
        "draining: health checks fail, so that load balancers send new clients to other servers")
    } else {
      log.warning(.drainEnded, "drain cancelled: health checks pass again")
    }
  }

  private func setLeaving(_ isDraining: Bool) {
    leavingSince = isDraining ? .now() : nil
    pool.setDraining(isDraining)
  }

  /// When the workers begin to drain; nil until a signal has stopped the process, and after that
  /// time.
  private var leavingEnd: MonotonicTime? {
    guard isStopping, drainEnd == nil, let leavingSince else { return nil }
    return leavingSince + configuration.drainDelay
  }

  /// How long the end waits for another thread: a second, if `--shutdown-timeout` has that left,
  /// and always long enough for one that does not hang.
  private var patience: Duration {
    max(.milliseconds(100), min(.seconds(1), drainEnd.map { $0 - .now() } ?? .seconds(1)))
  }

  /// Ends the stages whose time is over.
  private func endStages() {
    let now = MonotonicTime.now()
    if let end = leavingEnd, now >= end {
      pool.stop()
      drainEnd = now + configuration.limits.timeouts.shutdown
    } else if let end = drainEnd, now >= end, !isCutting {
      log.warning(.shutdownTimeout, "shutdown timeout: force-closing open connections")
      pool.forceClose()
      isCutting = true
      // Workers that do not hang have until then to answer their held requests.
      nextCheck = now + .seconds(1)
    }
  }

  /// Tells the service manager that a reload has ended, if none goes on.
  private func endReload() {
    credentials?.reloaded.clear()
    if credentials?.isReloading != true { service?.ready() }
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

  private func exitAtOnce(_ signal: Int32) -> Never {
    // The exit code that a shell reports for a process that the signal itself ended.
    exitWithoutWorkers(.forcedExit, "second signal: exiting immediately", code: 128 + signal)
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
