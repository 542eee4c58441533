import Configuration
import Sys
import TLS
import Telemetry

/// Keeps certificates, CRLs and ticket keys up to date: reloads changed files, has old
/// ticket keys replaced, and warns before anything expires. `CredentialThread` runs it; workers
/// load what it publishes.
///
/// It checks the files when the kernel reports a change in a directory, and again every 400 ms
/// until they stop changing. It also checks them every 10 seconds, because some file systems report
/// no changes.
final class CredentialReloader {
  private static let settleTime: Duration = .milliseconds(400)
  private static let slowPoll: Duration = .seconds(10)
  private static let expiryCheck: Duration = .seconds(60)
  /// The age in seconds at which a ticket key file is reported as old. It should be replaced every
  /// day, which is the lifetime of a ticket; this is twice that time.
  private static let ticketKeyAgeSecondsMax: Int64 = 48 * 3600

  private let configuration: TLSConfiguration
  private let isWatching: Bool
  private let log: Log
  private let logWriter: LogWriter
  let metrics: CredentialMetrics
  private let directoryWatch: DirectoryWatch?
  private var watch: CredentialWatch
  private var nextPoll: MonotonicTime
  /// True if the last poll found files that may still be changing.
  private var isSettling = false
  private var ticketKeys: TicketKeyRotation
  private var nextExpiryCheck: MonotonicTime
  /// The errors of the last reload that are not logged yet, because the log is off.
  private var unloggedErrors: [TLSError] = []
  /// The warnings of the last reload that are not logged yet.
  private var unloggedWarnings: [TLSWarning] = []
  /// The warnings at the last check, all of which are logged.
  private var loggedWarnings: Set<TLSWarning> = []
  private var expiry = ExpiryWarnings()
  /// The modification time of the ticket key file if it was old at the last check; otherwise nil.
  private var warnedTicketKeys: Int64?

  /// Loads all files for the first time.
  ///
  /// - Throws: the first file or option that cannot be used.
  init(
    _ configuration: TLSConfiguration, watchesFiles: Bool, log: Log, logWriter: LogWriter,
    metrics registry: MetricsRegistry
  ) throws(StartupError) {
    self.configuration = configuration
    self.log = log
    self.logWriter = logWriter
    isWatching = watchesFiles
    do {
      ticketKeys = try TicketKeyRotation(
        path: configuration.ticketStatePath, log: log, logWriter: logWriter)
      watch = try CredentialWatch(configuration, tickets: ticketKeys.ring)
    } catch {
      throw StartupError(tls: error, in: configuration)
    }
    let now = MonotonicTime.now()
    nextPoll = now + Self.slowPoll
    nextExpiryCheck = now
    // If inotify is not available, the check every 10 seconds still finds changes.
    directoryWatch = watchesFiles ? try? DirectoryWatch() : nil
    metrics = CredentialMetrics(
      watch.contexts.load().expiring, ticketKeysModified: watch.ticketKeysModified)
    let metrics = self.metrics
    registry.register { metrics.families() }
    watchDirectories()
  }

  /// The context for new connections; workers load it from here.
  var contexts: Published<TLSContext> { watch.contexts }

  /// The descriptor that reports changes of directories; nil if none is watched.
  var fileDescriptor: Int32? { directoryWatch?.fileDescriptor }

  /// Handles a change in a directory: checks the files now. If they are still changing, the next
  /// check is due soon anyway. An immediate one could find them as the last one did, and load a
  /// half-finished replacement.
  func directoryChanged() {
    directoryWatch?.clear()
    if !isSettling { nextPoll = .now() }
  }

  /// The time at which `tick` must be called again.
  var nextDeadline: MonotonicTime {
    min(isWatching ? nextPoll : nextExpiryCheck, min(ticketKeys.nextDeadline, nextExpiryCheck))
  }

  /// Does everything that is due: checks files, rotates ticket keys, and warns of expiry.
  func tick() {
    let now = MonotonicTime.now()
    if isWatching, now >= nextPoll { poll(now) }
    if !isWatching, watch.isDue { reload() }
    if ticketKeys.tick(now) { metrics.rotatedTicketKeys() }
    if now >= nextExpiryCheck {
      nextExpiryCheck = now + Self.expiryCheck
      warn()
    }
    watch.releaseRetired()
  }

  /// Logs everything that is wrong with the files that were loaded first.
  func warnAtStart() { warn() }

  /// Handles SIGHUP: loads the files now, even if they have not changed.
  func reload() {
    report(watch.reload())
  }

  private func poll(_ now: MonotonicTime) {
    let found = watch.poll()
    isSettling = found == .changing
    nextPoll = now + (isSettling ? Self.settleTime : Self.slowPoll)
    if case .reloaded(let result) = found { report(result) }
  }

  private func report(_ result: TLSReloadResult) {
    watchDirectories()
    metrics.reloaded(
      watch.contexts.load().expiring, ticketKeysModified: watch.ticketKeysModified,
      failed: !result.errors.isEmpty)
    if result.hasNewTicketKey { metrics.rotatedTicketKeys() }
    unloggedErrors = result.errors
    logErrors()
    for replaced in result.replaced {
      let (old, new) = (replaced.old, replaced.new)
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
    loggedWarnings = []
    unloggedWarnings = result.warnings
    warn()
  }

  /// Logs each warning once. While the log is off, nobody would see a warning, so it is left for
  /// the first check after the log is turned on. The admin listener shows them regardless.
  private func warn() {
    metrics.warnings = contexts.load().warnings(at: WallClock.now()).filter { !$0.isExpiry }
    guard logWriter.isEnabled else { return }
    logErrors()
    logWarnings(metrics.warnings)
    expiry.warn(of: contexts.load().expiring, in: log)
    logStaleTicketKeys()
  }

  private func logErrors() {
    guard logWriter.isEnabled else { return }
    for error in unloggedErrors {
      log.error(
        .tlsReloadFailed, "certificates not reloaded; keeping this file's previous content",
        metadata: ["reason": "\(error)"])
    }
    unloggedErrors = []
  }

  /// Logs what is wrong with the files, again after each reload. Without a reload, a clock that is
  /// set back can make a certificate invalid.
  private func logWarnings(_ warnings: [TLSWarning]) {
    for warning in unloggedWarnings + warnings
    where !warning.isExpiry && loggedWarnings.insert(warning).inserted {
      log.warning(.tlsFileWarning, "\(warning)")
    }
    (unloggedWarnings, loggedWarnings) = ([], Set(warnings))
  }

  /// Logs one line if the ticket key file is not replaced. Anybody who obtains one of its keys can
  /// decrypt the sessions that were resumed with it.
  private func logStaleTicketKeys() {
    let oldest = WallClock.now() - Self.ticketKeyAgeSecondsMax
    let old = watch.ticketKeysModified.flatMap { $0 < oldest ? $0 : nil }
    defer { warnedTicketKeys = old }
    guard let old, old != warnedTicketKeys else { return }
    log.warning(
      .ticketKeysStale, "ticket keys are not rotated: replace them every day",
      metadata: [
        "file": "\(configuration.ticketKeyPath ?? "")",
        "written": "\(WallClock.text(old))",
      ])
  }

  /// Called after each reload, because a symbolic link may now point to another directory.
  private func watchDirectories() {
    guard let directoryWatch else { return }
    for directory in Set(configuration.paths.flatMap(directories))
    where !directoryWatch.add(directory) {
      log.debug(
        .directoryWatchFailed, "a directory cannot be watched",
        metadata: ["directory": "\(directory)"])
    }
  }
}
