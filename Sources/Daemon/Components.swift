import Configuration
import Discovery
import Frontend
import Glibc
import Passthrough
import Redirect
import Serving
import Status
import Sys
import Telemetry

/// The parts of the daemon, connected with each other.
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
final class Components {
  let signals: SignalReader
  let logWriter: LogWriter
  let log: Log
  /// The log for lines about the start and the stop, which appear even without `--verbose`.
  let lifecycleLog: Log
  let cell: ActiveNodeCell
  let processHealth = Published(ProcessHealth(since: .now()))
  let lifecycle: Lifecycle
  let pauses: PauseControl
  let discovery: DiscoveryThread
  let stateFile: StateFile?
  let redirects: WorkerPool
  let passthrough: PassthroughServer?
  let loopEnded: Wakeup
  /// Nil if there is neither a TLS listener nor a file for Consul or the nodes.
  let credentials: TLSReloader?
  let tlsStatus: Published<TLSStatus>
  /// Nil without `NOTIFY_SOCKET`.
  let systemd: SystemdNotifier?

  /// Prepares everything and binds the listeners. No thread is started yet.
  ///
  /// - Throws: one line that names the option or the file, with its exit code.
  init(_ configuration: DaemonConfiguration) throws(CommandError) {
    try Self.setLimits(configuration)
    logWriter = try Self.openLog(configuration)
    log = Log.lines(logWriter, level: configuration.logLevel)
    lifecycleLog = Log.lines(logWriter, level: .info)
    lifecycle = Lifecycle(log: log)
    systemd = SystemdNotifier(environment: configuration.environment, log: log)
    cell = ActiveNodeCell(status: configuration.discovery.initialStatus, time: .system)
    let metrics = MetricsRegistry()
    registerProcess(in: metrics)
    pauses = PauseControl(cell: cell, hold: configuration.hold, log: log, metrics: metrics)
    credentials = try TLSReloader(configuration, log: log, logWriter: logWriter, metrics: metrics)
    tlsStatus = credentials?.status ?? Published(TLSStatus())
    // Export the TLS status even without a `TLSReloader`: a sync may reject the source file of
    // Consul's token, and the metrics must show that.
    if credentials == nil { metrics.register { [tlsStatus] in tlsStatus.load().families } }
    var discoverySettings = configuration.discovery
    if let path = configuration.stateFile {
      discoverySettings.saved = SavedState.read(path, or: discoverySettings.saved, log: log)
    }

    // Block SIGTERM and SIGINT only after reading the files, so that these signals can end the
    // process during a slow read. No thread has started yet, so every thread inherits the blocked
    // signals.
    do {
      signals = try SignalReader(Supervisor.handledSignals)
    } catch {
      throw CommandError("signals", failedWith: error)
    }
    let sockets = try configuration.bindSockets()
    for socket in sockets { configuration.logListening(socket, in: lifecycleLog) }

    discoverySettings.targets.listeners = sockets.map(\.socket.address)
    stateFile = try Self.makeStateFile(configuration, log: log)

    let listeners = configuration.httpListeners(
      sockets, cell: cell, contexts: credentials?.contexts, tlsStatus: tlsStatus,
      processHealth: processHealth, lifecycle: lifecycle, pauses: pauses, metrics: metrics, log: log
    )
    let frontend = FrontendConfiguration(
      listeners: listeners, workers: configuration.workers, limits: configuration.limits,
      accessLog: configuration.accessLog, log: log, logWriter: logWriter)
    do {
      loopEnded = try Wakeup()
      redirects = try WorkerPool(frontend, lifecycle: lifecycle)
      if let settings = configuration.passthrough {
        let relaySockets = sockets.filter { $0.endpoint.name == .passthrough }.map(\.socket)
        passthrough = try PassthroughServer(
          settings, listeners: relaySockets, beside: redirects.clientLoops,
          limits: redirects.sharedLimits, cell: cell, log: log, accessLog: logWriter)
      } else {
        passthrough = nil
      }
    } catch {
      throw CommandError("workers", failedWith: error)
    }
    discovery = DiscoveryThread(
      discoverySettings, cell: cell, log: log, save: { [stateFile] in stateFile?.update($0) },
      countClients: { [requests = redirects.clientLoops, relays = passthrough?.clientLoops] in
        requests.total(.served) + requests.total(.servedAgain) + (relays?.total(.served) ?? 0)
      })
    discovery.register(in: metrics)
    metrics.register { [servers, groups] in servers.flatMap(\.metrics) + groups.metrics }
    cell.observe { [servers] in
      for server in servers { server.clientLoops.announce() }
    }
  }

  var servers: [any Server] {
    guard let passthrough else { return [redirects] }
    return [redirects, passthrough]
  }

  var groups: [LoopGroup] { servers.flatMap(\.groups) }

  var areLoopsAlive: Bool { groups.allSatisfy { $0.stuckLoops == 0 } }

  var traffic: Traffic {
    var traffic = Traffic()
    for server in servers { server.report(into: &traffic) }
    traffic.droppedLogLines = logWriter.droppedLines
    return traffic
  }

  /// Starts all threads but the log's.
  func start() throws(SystemError) {
    // Start discovery first, because it has to wait for other hosts' responses.
    try discovery.start()
    try stateFile?.start()
    try credentials?.start()
    for server in servers { try server.start(ended: loopEnded) }
  }

  private static func setLimits(_ configuration: DaemonConfiguration) throws(CommandError) {
    MemoryLimit.limitArenas(to: configuration.connections.arenasMax(workers: configuration.workers))
    do {
      // The connection limits were calculated for the raised descriptor limit, so a failure is
      // fatal.
      try FileDescriptor.raiseLimit()
    } catch {
      let remedy = "RLIMIT_NOFILE: set the soft limit to the hard one (LimitNOFILE= in a unit)"
      throw CommandError(remedy, failedWith: error)
    }
    FileDescriptor.growTable()
  }

  private static func openLog(_ configuration: DaemonConfiguration) throws(CommandError)
    -> LogWriter
  {
    let journalStream = configuration.environment["JOURNAL_STREAM"]
    let style = LogWriter.styleOfStandardError(journalStream: journalStream)
    do {
      let writer = try LogWriter(
        descriptor: STDERR_FILENO, style: style, format: configuration.logFormat)
      writer.write(configuration.startupLine)
      return writer
    } catch {
      throw CommandError("log", failedWith: error)
    }
  }

  private static func makeStateFile(_ configuration: DaemonConfiguration, log: Log)
    throws(CommandError) -> StateFile?
  {
    guard let path = configuration.stateFile else { return nil }
    do {
      return try StateFile(path: path, log: log)
    } catch {
      throw CommandError("--state-file", failedWith: error)
    }
  }
}

extension CommandError {
  init(_ subject: String, failedWith error: SystemError) {
    self.init(exitCode: .osError, message: "\(subject): \(error)")
  }
}
