import Configuration
import Discovery
import Synchronization
import Sys
import TLS
import Telemetry

/// Keeps all TLS files up to date. It reloads the listeners' files, rotates ticket keys, and warns
/// before anything expires. It also reports if a CA, client certificate or token file for Consul or
/// the nodes becomes unusable.
///
/// It runs on its own thread, `credentials`. Loading a long CRL takes seconds and a file system can
/// hang, which on the main thread would delay signals.
///
/// It polls the files when inotify reports a change, and again every 400 ms until they stop
/// changing. It also polls every 10 seconds, because some file systems report no changes.
///
/// `@unchecked` is safe because after `start` only the `credentials` thread uses the variables.
final class TLSReloader: @unchecked Sendable {
  private static let wakeupToken: UInt64 = 1
  private static let directoriesToken: UInt64 = 2
  /// The longest sleep of the thread. It wakes this often to free the replaced CRLs that no worker
  /// uses any more.
  private static let waitMax = Duration.seconds(1)
  private static let settleTime = Duration.milliseconds(400)
  private static let pollInterval = Duration.seconds(10)
  /// How often to check expiry dates, and the files for Consul and the nodes.
  private static let checkInterval = Duration.seconds(30)
  /// The age at which a ticket key file causes a warning. The file should be replaced daily, since
  /// a ticket lasts a day.
  private static let ticketKeyAgeSecondsMax: Int64 = 48 * 3600

  /// The context for new connections; nil without a TLS listener.
  let contexts: Published<TLSContext>?
  let status: Published<TLSStatus>
  /// Signalled when a requested reload has ended, whatever its result.
  let reloaded: Wakeup

  private let configuration: TLSConfiguration?
  private let outboundFiles: OutboundFiles
  private let log: Log
  private let logWriter: LogWriter
  private let wakeup: Wakeup
  private let directoryWatch: DirectoryWatch?
  private let reloadsRequested = Atomic(0)
  private let reloadsDone = Atomic(0)
  private let heartbeat = Heartbeat(missedMax: 10)

  // Both are nil without a TLS listener.
  private var watch: CredentialWatch?
  private var ticketKeys: TicketKeyRotation?
  /// Nil if the files are not watched.
  private var nextPoll: MonotonicTime?
  private var nextCheck = MonotonicTime.now()
  /// The last reload's errors and warnings, until they are logged. They wait while the log is off.
  private var unlogged: (errors: [TLSError], warnings: [TLSWarning]) = ([], [])
  private var loggedWarnings: Set<TLSWarning> = []
  private var loggedOutboundFaults: [FileFault] = []
  private var expiry = ExpiryWarnings()
  /// The ticket key file's modification time, if the last check found the file too old. It prevents
  /// a repeated warning.
  private var warnedTicketKeys: Int64?

  /// Loads all files for the first time; nil if there are none. No thread is started yet.
  ///
  /// - Throws: the first file or option that cannot be used.
  init?(
    _ daemon: DaemonConfiguration, log: Log, logWriter: LogWriter, metrics: MetricsRegistry
  ) throws(CommandError) {
    configuration = daemon.tls
    outboundFiles = OutboundFiles(of: daemon.discovery)
    if daemon.tls == nil, outboundFiles.isEmpty { return nil }
    self.log = log
    self.logWriter = logWriter
    if let tls = daemon.tls {
      do {
        let keys = try TicketKeyRotation(path: tls.ticketStatePath, log: log, logWriter: logWriter)
        watch = try CredentialWatch(tls, tickets: keys.ring)
        ticketKeys = keys
      } catch {
        throw CommandError(tls: error, in: tls)
      }
      if daemon.watchesCredentials { nextPoll = .now() + Self.pollInterval }
    }
    // Without inotify, polling still finds changes.
    directoryWatch = nextPoll == nil ? nil : try? DirectoryWatch()
    do {
      wakeup = try Wakeup()
      reloaded = try Wakeup()
    } catch {
      throw CommandError(exitCode: .osError, message: "credentials: \(error)")
    }
    contexts = watch?.contexts
    status = Published(
      TLSStatus(
        listener: contexts?.load().expiring, outbound: outboundFiles.expiring,
        ticketKeysModified: watch?.ticketKeysModified))
    metrics.register { [status] in status.load().families }
    watchDirectories()
  }

  /// Logs what is wrong with the files, and starts the thread; call it once. The thread is never
  /// joined, because it may be blocked in a read when the process exits.
  func start() throws(SystemError) {
    warn()
    let poller = try Poller()
    try poller.add(wakeup.fileDescriptor, .read, token: Self.wakeupToken)
    if let directoryWatch {
      try poller.add(directoryWatch.fileDescriptor, .read, token: Self.directoriesToken)
    }
    try NamedThread(named: "credentials") { self.run(poller) }.detach()
  }

  /// Handles SIGHUP: the thread loads all files, even if they have not changed.
  func reload() {
    reloadsRequested.add(1, ordering: .releasing)
    wakeup.signal()
  }

  var isReloading: Bool {
    reloadsDone.load(ordering: .acquiring) != reloadsRequested.load(ordering: .relaxed)
  }

  /// Notices when the thread hangs. Call it once a second, always on the same thread.
  func check() {
    let isStuck = heartbeat.check()
    guard isStuck != status.load().isStuck else { return }
    status.update { $0.isStuck = isStuck }
    if isStuck {
      log.error(.tlsReloadStuck, "reading the TLS files is blocked; keeping their previous content")
    } else {
      log.warning(.tlsReloadResumed, "the TLS files have been read")
    }
  }

  // MARK: The thread

  private func run(_ poller: Poller) {
    // Give the system back the memory that was freed during startup.
    MemoryLimit.returnFreeMemory()
    while true {
      heartbeat.beat()
      waitForEvents(poller)
      let requested = reloadsRequested.load(ordering: .acquiring)
      if requested != reloadsDone.load(ordering: .relaxed) {
        checkOutboundFiles()
        if let result = watch?.reload() { report(result, isRequested: true) } else { warn() }
        reloadsDone.store(requested, ordering: .releasing)
        reloaded.signal()
      }
      handleTimers(.now())
    }
  }

  private func waitForEvents(_ poller: Poller) {
    let timers = [nextPoll, ticketKeys?.nextDeadline, nextCheck].compactMap(\.self)
    do {
      for index in 0..<(try poller.wait(until: timers.reduce(.now() + Self.waitMax, min))) {
        if poller.event(index).token == Self.wakeupToken {
          wakeup.clear()
        } else {
          directoryWatch?.clear()
          // The files are loaded once two polls in a row find them the same. So while they are
          // changing, wait for the scheduled poll. Two polls in quick succession could both see the
          // same half-finished replacement, and load it.
          if watch?.isSettling == false { nextPoll = .now() }
        }
      }
    } catch {
      // epoll_wait fails only because of a bug: a wrong descriptor or a wrong pointer.
      preconditionFailure("the credentials thread cannot wait for events: \(error)")
    }
  }

  private func handleTimers(_ now: MonotonicTime) {
    if let due = nextPoll, now >= due {
      let found = watch?.poll()
      nextPoll = now + (found == .changing ? Self.settleTime : Self.pollInterval)
      if case .reloaded(let result) = found { report(result) }
    }
    if nextPoll == nil, watch?.isRetryDue == true, let result = watch?.reload() { report(result) }
    if ticketKeys?.tick(now) == true { status.update { $0.ticketRotations += 1 } }
    if now >= nextCheck {
      nextCheck = now + Self.checkInterval
      checkOutboundFiles()
      warn()
    }
    watch?.releaseRetired()
  }

  private func checkOutboundFiles() {
    let faults = outboundFiles.check()
    let expiring = outboundFiles.expiring
    status.update {
      $0.outboundFaults = faults
      $0.outbound = expiring
    }
  }

  /// Watches the TLS files' directories. This is repeated after each reload, because a symbolic
  /// link may now point to another directory.
  private func watchDirectories() {
    guard let directoryWatch, let configuration else { return }
    for directory in Set(configuration.paths.flatMap(directories))
    where !directoryWatch.add(directory) {
      log.debug(
        .directoryWatchFailed, "a directory cannot be watched",
        metadata: ["directory": "\(directory)"])
    }
  }

  // MARK: Reporting

  private func report(_ result: TLSReloadResult, isRequested: Bool = false) {
    watchDirectories()
    let expiring = contexts?.load().expiring
    let modified = watch?.ticketKeysModified
    status.update {
      $0.listener = expiring
      $0.ticketKeysModified = modified
      $0.countReload(failed: !result.errors.isEmpty, isRequested: isRequested)
      if result.hasNewTicketKey { $0.ticketRotations += 1 }
    }
    unlogged = (result.errors, result.warnings)
    loggedWarnings = []
    if logWriter.isEnabled { logErrors() }
    for replaced in result.replaced {
      let old = replaced.old
      let new = replaced.new
      log.warning(
        new == old ? .certificateUnchanged : .certificateReloaded,
        new == old ? "certificate reloaded: it is the same as before" : "certificate reloaded",
        metadata: [
          "subject": "\(new.subject)", "serial": "\(new.serial)",
          "expires": "\(WallClock.text(new.notAfter))",
          "old_serial": "\(old.serial)",
          "old_expires": "\(WallClock.text(old.notAfter))",
        ])
    }
    warn()
  }

  /// Publishes the warnings for the admin listener, and logs them. Each is logged once, and again
  /// after a reload. If the log is off, they are logged by the first call that finds it on.
  private func warn() {
    // Warnings and rejections change even without a reload, as certificates become valid and
    // expire.
    let warnings = contexts?.load().warnings(at: WallClock.now()).filter { !$0.isExpiry } ?? []
    let rejections = contexts?.load().rejections(at: WallClock.now()) ?? []
    let expiring = contexts?.load().expiring
    status.update {
      $0.listener = expiring
      $0.warnings = warnings
      $0.rejections = rejections
    }
    guard logWriter.isEnabled else { return }
    logErrors()
    logOutboundFaults()
    for warning in unlogged.warnings + warnings where !warning.isExpiry {
      let isNew = loggedWarnings.insert(warning).inserted
      if isNew { log.warning(.tlsFileWarning, "\(warning)") }
    }
    unlogged.warnings = []
    loggedWarnings = Set(warnings)
    expiry.warn(of: status.load().expiring, at: WallClock.now(), in: log)
    logStaleTicketKeys()
  }

  private func logErrors() {
    defer { unlogged.errors = [] }
    for error in unlogged.errors {
      log.error(
        .tlsReloadFailed, "certificates not reloaded; keeping this file's previous content",
        metadata: ["reason": "\(error)"])
    }
  }

  private func logOutboundFaults() {
    let faults = status.load().outboundFaults
    for fault in faults where !loggedOutboundFaults.contains(fault) {
      log.error(
        .outboundFileUnusable,
        fault.failsStart
          ? "a file is unusable, so the next start would fail"
          : "a file is unusable, so the next process could not connect to that service",
        metadata: ["reason": "\(fault.error.message)"])
    }
    loggedOutboundFaults = faults
  }

  /// Warns if the ticket key file is old. A stolen key decrypts the sessions that were resumed with
  /// it, so the longer a key is used, the more sessions it exposes.
  private func logStaleTicketKeys() {
    let oldest = WallClock.now() - Self.ticketKeyAgeSecondsMax
    let stale = watch?.ticketKeysModified.flatMap { $0 < oldest ? $0 : nil }
    defer { warnedTicketKeys = stale }
    guard let stale, stale != warnedTicketKeys else { return }
    log.warning(
      .ticketKeysStale, "ticket keys are not rotated: replace them every day",
      metadata: [
        "file": "\(configuration?.ticketKeyPath ?? "")", "written": "\(WallClock.text(stale))",
      ])
  }
}
