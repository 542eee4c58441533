package import Configuration
import Discovery
import Frontend
import Glibc
import Passthrough
import Redirect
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
/// SIGTERM and SIGINT finish open requests and exit; a second one exits at once. SIGHUP reads
/// certificates, keys and tokens again. SIGUSR1 turns the log on, SIGUSR2 turns it off. SIGRTMIN+1
/// starts a drain, SIGRTMIN+2 cancels it.
///
/// ```
/// main thread     Supervisor: signals, drain
/// credentials     CredentialThread ── publishes ──► TLSContext ── loaded by ──► workers
/// discovery       DiscoveryThread ── publishes ──► ActiveNodeCell ── wakes ──► workers
/// lookup          Resolver ── results ──► DiscoveryThread
/// worker-0…n      Worker: connections, RedirectResponder ── loads from ──► ActiveNodeCell
/// relay-0…n       RelayLoop: passthrough connections ── loads from ──► ActiveNodeCell
/// admin, health   Worker: AdminResponder, for --admin and --health-listen
/// log             LogWriter
/// ```
final class Supervisor {
  // The poller's tokens: signals, the end of all workers, and the end of a reload.
  private static let signalsToken: UInt64 = 1
  private static let finishedToken: UInt64 = 2
  private static let reloadedToken: UInt64 = 3
  private static let relayFinishedToken: UInt64 = 4
  /// The longest time from the end of a drain to that of the process. It takes six seconds to know
  /// that a worker hangs.
  private static let endTimeMax = Duration.seconds(8)

  private let configuration: DaemonConfiguration
  private let signals: SignalReader
  private let logWriter: LogWriter
  private let log: Log
  /// For the `listening` and `stopped` lines, which are logged at every level.
  private let lifecycleLog: Log
  private let cell: ActiveNodeCell
  /// Process health, for the admin listener.
  private let pulse = Published(Pulse(since: .now()))
  /// The last drain request over `--admin`, for `SignalReader.drainRequest`.
  private let wantsDrain = Published(false)
  private let discovery: DiscoveryThread
  private let pool: WorkerPool
  private let passthrough: PassthroughServer?
  /// Keeps the TLS files up to date; nil if the public listeners serve plain HTTP.
  private let credentials: CredentialThread?
  /// Nil without `NOTIFY_SOCKET`.
  private let service: SystemdNotifier?
  /// When health checks began to fail for a drain; nil if none is in progress.
  private var drainingSince: MonotonicTime?
  /// A signal has stopped the process.
  private var isStopping = false
  /// When connections that are still open are closed; nil until the workers drain.
  private var shutdownDeadline: MonotonicTime?
  private var isForceClosing = false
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
    service = SystemdNotifier(environment: environment, log: log)
    cell = ActiveNodeCell(status: configuration.discovery.initialStatus, time: .system)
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
    var discoveryConfiguration = configuration.discovery
    let outbound = OutboundCertificates(
      discoveryConfiguration.certificateFiles, log: log, logWriter: logWriter, metrics: metrics)
    let sockets = try configuration.bindSockets()
    let listeners = configuration.httpListeners(
      sockets, cell: cell, contexts: credentials?.contexts, outboundCertificates: outbound,
      pulse: pulse,
      wantsDrain: wantsDrain, metrics: metrics, log: log)
    for (endpoint, socket) in sockets {
      let address = endpoint.unixAddress.map { "unix:\($0)" } ?? "\(socket.address)"
      let isTLS = endpoint.name == .public && credentials != nil
      lifecycleLog.info(
        .listening, "listening",
        metadata: [
          "address": "\(address)", "listener": "\(endpoint.name.rawValue)",
          "transport": endpoint.name == .passthrough ? "tcp" : isTLS ? "tls" : "plain",
        ])
    }
    discoveryConfiguration.targets.listeners = sockets.map(\.socket.address)
    // Discovery looks for its own addresses every minute.
    discovery = DiscoveryThread(discoveryConfiguration, cell: cell, log: log) {
      outbound.check()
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
    passthrough = try Self.orSystemError("passthrough") {
      [cell, log, logWriter] () throws(SystemError) in
      guard let settings = configuration.passthrough else { return nil }
      return try PassthroughServer(
        settings, listeners: sockets.filter { $0.endpoint.name == .passthrough }.map(\.socket),
        threads: configuration.workers, cell: cell, limits: pool.sharedLimits,
        requestSlot: pool.requestEviction, log: log, accessLog: logWriter)
    }
    if let passthrough { metrics.register { passthrough.metrics } }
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
      try passthrough?.start()
    }
    service?.ready()
    disableLogIfAsked()
    try Self.orSystemError("signals") { () throws(SystemError) in try handleSignals() }
    pool.join()
    // Nobody reads signals from here on, so a second one ends the process by itself.
    SignalReader.unblock([SIGTERM, SIGINT])
    if !discovery.stop(within: joinTimeout) {
      log.warning(.threadAbandoned, "discovery is stuck; exiting without it")
    }
    // A journal may pause for a while, and the last lines are often the most useful ones.
    defer { logWriter.stop(within: joinTimeout) }
    if let failure = pool.startFailure {
      throw StartupError(exitCode: .osError, message: "workers: \(failure)")
    }
    let forceClosed = pool.forceClosedConnections + (passthrough?.forceClosedConnections ?? 0)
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

  private func disableLogIfAsked() {
    guard configuration.isLogDisabled else { return }
    log.warning(
      .loggingDisabled, "logging disabled; SIGUSR1 enables it", metadata: ["pid": "\(getpid())"])
    logWriter.isEnabled = false
  }

  /// Handles signals until every worker has ended.
  private func handleSignals() throws(SystemError) {
    let poller = try Poller()
    try poller.add(signals.fileDescriptor, .read, token: Self.signalsToken)
    try poller.add(pool.finished.fileDescriptor, .read, token: Self.finishedToken)
    if let credentials {
      try poller.add(credentials.reloaded.fileDescriptor, .read, token: Self.reloadedToken)
    }
    if let passthrough {
      try poller.add(passthrough.finished.fileDescriptor, .read, token: Self.relayFinishedToken)
    }
    var running = passthrough == nil ? 1 : 2
    var areWorkersAlive = true
    while true {
      let times = [
        nextCheck, service?.nextWatchdog, drainDelayEnd, isForceClosing ? nil : shutdownDeadline,
      ]
      .compactMap(\.self)
      let count = try poller.wait(until: times.min() ?? nextCheck)
      for index in 0..<count {
        switch poller.event(index).token {
        case Self.finishedToken:
          pool.finished.clear()
          running -= 1
          // The workers may have ended because one could not start.
          if shutdownDeadline == nil { passthrough?.forceClose() }
        case Self.relayFinishedToken:
          passthrough?.finished.clear()
          running -= 1
        case Self.reloadedToken: endReload()
        default: handle(try signals.next())
        }
      }
      if running == 0 { return }
      advanceShutdown()
      if MonotonicTime.now() >= nextCheck {
        nextCheck = .now() + .seconds(1)
        let isDiscoveryAlive = discovery.check()
        credentials?.check()
        pool.check()
        areWorkersAlive = passthrough?.checkHeartbeats() != false && pool.isAlive
        if isForceClosing, !areWorkersAlive {
          exitWithoutWorkers(
            .threadAbandoned, "a worker is stuck; exiting without it",
            code: ExitCode.requestsDropped.rawValue)
        }
        var traffic = pool.traffic
        traffic.passthrough = passthrough?.traffic
        traffic.lostLines = logWriter.droppedLines
        pulse.update { [traffic] in
          $0.renew(
            areThreadsAlive: areWorkersAlive && isDiscoveryAlive,
            hasFailedReload: credentials?.metrics.hasFailed ?? false,
            flaws: credentials?.metrics.warnings ?? [], traffic, at: .now())
        }
      }
      service?.tick(readiness, connections: pool.traffic.connections, isAlive: areWorkersAlive)
    }
  }

  private var readiness: Readiness {
    Readiness(
      cell.load(), settings: configuration.redirectSettings(log: log), now: cell.time.now(),
      isDraining: drainingSince != nil)
  }

  private func handle(_ signal: Int32) {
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
      // An earlier drain counts towards --drain-delay. Health checks fail before systemd is notified.
      if drainingSince == nil { setDraining(true) }
      pulse.update { $0.isStopping = true }
      log.info(.stopping, "stopping: finishing in-flight requests")
      let drainTime = Duration.nanoseconds(configuration.limits.timeouts.shutdown.nanoseconds)
      service?.stopping(within: configuration.drainDelay + drainTime + Self.endTimeMax)
      advanceShutdown()
    }
  }

  // MARK: Drain and shutdown

  private func switchDrain(isOn: Bool) {
    guard isOn != (drainingSince != nil) else { return }
    setDraining(isOn)
    if isOn {
      log.warning(
        .drainStarted,
        "draining: health checks fail, so that load balancers send new clients to other servers")
    } else {
      log.warning(.drainEnded, "drain cancelled: health checks pass again")
    }
  }

  private func setDraining(_ isDraining: Bool) {
    drainingSince = isDraining ? .now() : nil
    pool.setDraining(isDraining)
    passthrough?.setDraining(isDraining)
  }

  /// When the workers begin to drain; nil until a signal has stopped the process, and after that
  /// time.
  private var drainDelayEnd: MonotonicTime? {
    guard isStopping, shutdownDeadline == nil, let drainingSince else { return nil }
    return drainingSince + configuration.drainDelay
  }

  /// How long the end waits for another thread: a second, if `--shutdown-timeout` has that left,
  /// and always long enough for one that does not hang.
  private var joinTimeout: Duration {
    max(.milliseconds(100), min(.seconds(1), shutdownDeadline.map { $0 - .now() } ?? .seconds(1)))
  }

  /// Moves on to the next phase of the shutdown if its time has come.
  private func advanceShutdown() {
    let now = MonotonicTime.now()
    if let end = drainDelayEnd, now >= end {
      pool.stop()
      passthrough?.stop()
      shutdownDeadline = now + configuration.limits.timeouts.shutdown
    } else if let end = shutdownDeadline, now >= end, !isForceClosing {
      log.warning(.shutdownTimeout, "shutdown timeout: force-closing open connections")
      pool.forceClose()
      passthrough?.forceClose()
      isForceClosing = true
      // Workers that do not hang have until then to respond to their held requests.
      nextCheck = now + .seconds(1)
    }
  }

  /// Notifies systemd once no reload is in progress.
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
