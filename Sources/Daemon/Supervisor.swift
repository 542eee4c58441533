package import Configuration
import Discovery
import Frontend
import Glibc
import Handover
import Passthrough
import Redirect
import Serving
import Status
import Sys
import TLS
import Telemetry

/// Serves until a signal stops the process.
package func serve(_ configuration: DaemonConfiguration) throws(CommandError) -> ExitCode {
  try configuration.requireClientSocket()
  do {
    return try Supervisor(configuration).run()
  } catch {
    throw configuration.settings.locate(error)
  }
}

/// The main thread: starts the components, handles signals and timers, and stops them in order.
///
/// SIGTERM and SIGINT finish open requests and exit; a second one exits immediately. SIGHUP reads
/// certificates, keys and tokens again. SIGUSR1 turns the log on, SIGUSR2 turns it off. SIGRTMIN+1
/// starts a drain, SIGRTMIN+2 cancels it.
final class Supervisor {
  static let handledSignals = [
    SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2, SignalReader.drain, SignalReader.undrain,
  ]
  private static let signalsToken: UInt64 = 1
  private static let finishedToken: UInt64 = 2
  private static let reloadedToken: UInt64 = 3
  /// The longest time from `forceClosing` to the exit. It covers the six seconds that it takes to
  /// notice a hung worker.
  private static let endTimeMax = Duration.seconds(8)

  private let configuration: DaemonConfiguration
  private let parts: Components
  private let shutdown: ShutdownSequence
  private var failoverLog: FailoverLog
  private var refusals: RefusalWatch
  private var memory = MemoryTrim()
  /// systemd has been sent `RELOADING=1`, and not yet `READY=1`.
  private var isReadyPending = false
  /// When to check again whether another thread hangs.
  private var nextCheck = MonotonicTime.now()

  init(_ configuration: DaemonConfiguration) throws(CommandError) {
    self.configuration = configuration
    parts = try Components(configuration)
    shutdown = ShutdownSequence(
      drainDelay: configuration.drainDelay,
      timeout: .nanoseconds(configuration.limits.timeouts.shutdown.nanoseconds),
      quickRestart: QuickRestart(configuration))
    failoverLog = FailoverLog(parts.log)
    refusals = RefusalWatch(status: parts.tlsStatus, log: parts.log)
  }

  private var log: Log { parts.log }
  private var lifecycle: Lifecycle { parts.lifecycle }

  /// - Throws: the system error of a thread that cannot start.
  func run() throws(CommandError) -> ExitCode {
    do { try parts.logWriter.start() } catch { throw CommandError("log", failedWith: error) }
    reportLimit()
    do { try parts.start() } catch { throw CommandError("threads", failedWith: error) }
    parts.systemd?.ready()
    if configuration.isLogDisabled { switchLog(isEnabled: false) }
    do { try handleSignals() } catch { throw CommandError("signals", failedWith: error) }
    return try finish()
  }

  /// Stops the other threads once all loops have ended.
  private func finish() throws(CommandError) -> ExitCode {
    for group in parts.groups { group.join() }
    // Nothing reads signals from here on. Unblock them, so that a second signal still ends the
    // process.
    SignalReader.unblock([SIGTERM, SIGINT])
    let hasDiscoveryStopped = parts.discovery.stop(within: joinTimeout)
    if !hasDiscoveryStopped {
      log.warning(.threadAbandoned, "discovery is stuck; exiting without it")
    }
    parts.stateFile?.stop(within: joinTimeout)
    // Wait for the log to be written: journald may stall, and the last lines are often the most
    // useful.
    defer { parts.logWriter.stop(within: joinTimeout) }
    if let failure = parts.groups.compactMap(\.error).first {
      throw CommandError(exitCode: .osError, message: "workers: \(failure)")
    }
    if let count = parts.passthrough?.quietConnectionsClosed, count > 0 {
      parts.lifecycleLog.info(
        .quietRelaysClosed, "closed passthrough connections that were quiet",
        metadata: ["connections": "\(count)"])
    }
    var forceClosed = 0
    for server in parts.servers {
      forceClosed += server.forceClosedConnections + server.clientLoops.shutdown.unaccepted
    }
    if forceClosed > 0 {
      log.warning(
        .requestsDropped, "stopped before all requests were finished",
        metadata: ["connections": "\(forceClosed)"])
      return .requestsDropped
    }
    parts.lifecycleLog.info(.stopped, "stopped")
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
    try poller.add(parts.signals.fileDescriptor, .read, token: Self.signalsToken)
    try poller.add(parts.loopEnded.fileDescriptor, .read, token: Self.finishedToken)
    if let reloader = parts.credentials {
      try poller.add(reloader.reloaded.fileDescriptor, .read, token: Self.reloadedToken)
    }
    while !parts.groups.allSatisfy(\.hasEnded) {
      let times = [nextCheck, parts.systemd?.nextWatchdog, stageEnd, parts.pauses.deadline]
        .compactMap(\.self)
      let count = try poller.wait(until: times.min() ?? nextCheck)
      for index in 0..<count {
        switch poller.event(index).token {
        case Self.finishedToken:
          parts.loopEnded.clear()
          // If one loop has failed, shut down: the process must not run with only some of its
          // loops.
          if parts.groups.contains(where: { $0.error != nil }) {
            lifecycle.enter(.forceClosing)
            wakeLoops()
          }
        case Self.reloadedToken: endReload()
        default: handle(try parts.signals.next())
        }
      }
      if parts.groups.allSatisfy(\.hasEnded) { return }
      advanceShutdown()
      parts.pauses.expire()
      for report in parts.cell.finishFailoverReports() { failoverLog.write(report, now: .now()) }
      if MonotonicTime.now() >= nextCheck { checkThreads() }
      let tls = parts.tlsStatus.load()
      parts.systemd?.tick(
        readiness, hasFailedReload: tls.hasFailedReload,
        problems: tls.fileProblems + refusals.lines.prefix(1),
        connections: parts.traffic.connections, isAlive: parts.areLoopsAlive)
    }
  }

  private func checkThreads() {
    nextCheck = .now() + .seconds(1)
    let isDiscoveryAlive = parts.discovery.check()
    parts.credentials?.check()
    for group in parts.groups {
      group.checkHeartbeats()
      group.checkOutcomes(now: .now())
    }
    let clientPorts = parts.servers.map(\.clientLoops)
    lifecycle.setStalled(clientPorts.contains { $0.stuckLoops == $0.controls.count })
    if lifecycle.stage == .forceClosing, !parts.areLoopsAlive {
      exitWithoutWorkers(
        .threadAbandoned, "a worker is stuck; exiting without it",
        code: ExitCode.requestsDropped.rawValue)
    }
    memory.trimIfDue(connections: parts.redirects.clientLoops.slots.inUse)
    refusals.tick(at: .now(), isLogEnabled: parts.logWriter.isEnabled)
    let tls = parts.tlsStatus.load()
    let traffic = parts.traffic
    parts.processHealth.update {
      $0.certificateRejections = tls.rejections
      $0.rejectedSources = refusals.lines
      $0.fileProblems = tls.fileProblems
      $0.listenerProblems = parts.groups.compactMap(\.problem)
      $0.recordHeartbeat(
        areThreadsAlive: parts.areLoopsAlive && isDiscoveryAlive,
        hasFailedReload: tls.hasFailedReload,
        tlsWarnings: tls.warnings, traffic, at: .now())
    }
  }

  private var readiness: Readiness {
    Readiness(
      parts.cell.load(), settings: configuration.redirectSettings(log: log),
      now: parts.cell.time.now(),
      isDraining: !lifecycle.stage.passesHealth)
  }

  private func handle(_ signal: Int32) {
    switch signal {
    case SIGHUP:
      parts.systemd?.reloading()
      isReadyPending = true
      refusals.read(at: .now())
      parts.discovery.reload()
      parts.credentials?.reload()
      endReload()
    case SIGUSR1, SIGUSR2:
      switchLog(isEnabled: signal == SIGUSR1)
    case SignalReader.drain, SignalReader.undrain:
      lifecycle.setDraining(signal == SignalReader.drain, now: .now())
    default:
      if lifecycle.stage.isFinal {
        // Exit with 128 plus the signal's number, as a shell reports for a killed process.
        exitWithoutWorkers(
          .forcedExit,
          """
          second signal: exiting immediately; a possible cause is an ExecStop= or a shell wrapper \
          that signals this process in addition to systemd
          """, code: 128 + signal)
      }
      beginShutdown()
      advanceShutdown()
    }
  }

  // MARK: Shutdown

  private func beginShutdown() {
    let permit = RestartHandover(environment: configuration.environment)?.takePermit()
    let hasConnections = parts.redirects.clientLoops.slots.inUse > 0
    let destination = parts.cell.destination.load()
    // Enter the first shutdown stage before notifying systemd. If that stage is a drain, health
    // checks then already fail when systemd reports the stop.
    advance { stage in
      shutdown.first(
        after: stage, permit: permit, hasConnections: hasConnections, destination: destination,
        now: .now())
    }
    parts.systemd?.stopping(within: shutdown.timeMax(from: lifecycle.stage) + Self.endTimeMax)
  }

  private var openPorts: ShutdownSequence.OpenPorts {
    ShutdownSequence.OpenPorts(
      redirects: !parts.redirects.clientLoops.hasEnded,
      relays: parts.passthrough?.clientLoops.hasEnded == false)
  }

  private var stageEnd: MonotonicTime? { shutdown.end(of: lifecycle.stage, open: openPorts) }

  /// How long the exit waits for another thread: what is left of `--shutdown-timeout`, up to a
  /// second. The minimum of 100 ms is enough for a thread that does not hang.
  private var joinTimeout: Duration {
    let timeLeft = stageEnd.map { $0 - .now() } ?? .zero
    return max(.milliseconds(100), min(.seconds(1), timeLeft))
  }

  private func advanceShutdown() {
    let open = openPorts
    let destination = parts.cell.destination.load()
    advance { shutdown.next(after: $0, open: open, destination: destination, now: .now()) }
  }

  /// Applies the step that follows the current stage, if there is one, and logs it.
  private func advance(by nextStep: (Lifecycle.Stage) -> ShutdownSequence.Step?) {
    var step: ShutdownSequence.Step?
    lifecycle.advance { stage in
      step = nextStep(stage)
      return step?.stage
    }
    guard let step else { return }
    wakeLoops()
    if let reason = step.drainReason {
      parts.lifecycleLog.info(
        .stopping, "\(DrainReason.heading)", metadata: ["reason": "\(reason)"])
    }
    switch step.stage {
    case .preparingRestart:
      log.info(.stopping, "preparing to restart: responses close their connections")
    case .restarting:
      log.info(.stopping, "restarting without a drain: finishing in-flight requests")
    case .draining:
      log.info(.stopping, "stopping: finishing in-flight requests")
    case .forceClosing:
      log.warning(.shutdownTimeout, "shutdown timeout: force-closing open connections")
      // Give the workers a second to respond to their held requests, before checking for hung
      // workers.
      nextCheck = .now() + .seconds(1)
    case .running, .finishingRelays, .stopping:
      break
    }
  }

  private func wakeLoops() {
    for group in parts.groups { group.wake() }
  }

  /// Notifies systemd once no reload is in progress.
  private func endReload() {
    parts.credentials?.reloaded.clear()
    guard isReadyPending, parts.credentials?.isReloading != true else { return }
    isReadyPending = false
    parts.systemd?.ready()
  }

  private func switchLog(isEnabled: Bool) {
    // Turn the log on first, so that even the message about disabling it is written.
    parts.logWriter.isEnabled = true
    if isEnabled {
      log.warning(
        .loggingEnabled, "logging enabled; SIGUSR2 disables it", metadata: ["pid": "\(getpid())"])
    } else {
      log.warning(
        .loggingDisabled, "logging disabled; SIGUSR1 enables it", metadata: ["pid": "\(getpid())"])
      parts.logWriter.isEnabled = false
    }
  }

  private func exitWithoutWorkers(_ event: Event, _ reason: Log.Message, code: Int32) -> Never {
    log.warning(event, reason)
    parts.logWriter.stop(within: .milliseconds(50))
    exit(code)
  }
}
