import Configuration
import Synchronization
import Sys
import TLS
import Telemetry

/// Keeps certificates, CRLs and ticket keys up to date, on its own thread named
/// `credentials`.
///
/// Loading a long revocation list takes seconds, and reading from a file system that does not
/// respond never ends. On the main thread, signals would wait for that. The thread has a lower
/// priority than the workers: clients wait for them, and nobody waits for this one.
final class CredentialThread: Sendable {
  // The poller's tokens: a request to reload, and changes in directories.
  private static let wakeupToken: UInt64 = 1
  private static let directoriesToken: UInt64 = 2
  /// The longest wait of the thread, also if there is nothing to do. A replaced revocation list is
  /// freed in the first iteration in which no worker uses it.
  private static let waitMax = Duration.seconds(1)

  /// The context for new connections; workers load it from here.
  let contexts: Published<TLSContext>
  /// The results of reloads, for metrics and operators.
  let metrics: CredentialMetrics
  /// Nil when the thread has it.
  private let reloader: Mutex<CredentialReloader?>
  private let log: Log
  private let wakeup: Wakeup
  /// How many reloads were requested.
  private let reloadsRequested = Atomic(0)
  /// How many of them are done.
  private let reloadsDone = Atomic(0)
  /// Signalled when a reload has ended, whatever its result.
  let reloaded: Wakeup
  private let heartbeat = Heartbeat(missedMax: 10)
  private let isLate = Atomic(false)

  /// Loads all files for the first time. No thread is started yet.
  ///
  /// - Throws: the first file or option that cannot be used.
  init(
    _ configuration: TLSConfiguration, watchesFiles: Bool, log: Log, logWriter: LogWriter,
    metrics registry: MetricsRegistry
  ) throws(StartupError) {
    let reloader = try CredentialReloader(
      configuration, watchesFiles: watchesFiles, log: log, logWriter: logWriter, metrics: registry)
    contexts = reloader.contexts
    metrics = reloader.metrics
    self.reloader = Mutex(reloader)
    self.log = log
    do {
      wakeup = try Wakeup()
      reloaded = try Wakeup()
    } catch {
      throw StartupError(exitCode: .osError, message: "credentials: \(error)")
    }
  }

  /// Logs what is wrong with the files, and starts the thread; call it once. The thread runs for as
  /// long as the process, which can end while it reads a file.
  ///
  /// - Throws: an error if the system refuses a thread or a descriptor.
  func start() throws(SystemError) {
    guard let reloader = reloader.withLock({ $0.take() }) else { return }
    reloader.warnAtStart()
    let poller = try Poller()
    try poller.add(wakeup.fileDescriptor, .read, token: Self.wakeupToken)
    if let descriptor = reloader.fileDescriptor {
      try poller.add(descriptor, .read, token: Self.directoriesToken)
    }
    try NamedThread(named: "credentials") { self.run(reloader, poller) }.detach()
  }

  /// Handles SIGHUP: the thread loads all files, even if they have not changed.
  func reload() {
    reloadsRequested.add(1, ordering: .releasing)
    wakeup.signal()
  }

  /// A reload that was requested has not ended.
  var isReloading: Bool {
    reloadsDone.load(ordering: .acquiring) != reloadsRequested.load(ordering: .relaxed)
  }

  /// Notices when the thread hangs. Call it once a second, always on the same thread.
  func check() {
    let isLate = heartbeat.check()
    guard isLate != self.isLate.exchange(isLate, ordering: .relaxed) else { return }
    if isLate {
      log.error(.tlsReloadStuck, "reading the TLS files is blocked; keeping their previous content")
    } else {
      log.warning(.tlsReloadResumed, "the TLS files have been read")
    }
  }

  private func run(_ reloader: CredentialReloader, _ poller: Poller) {
    // Startup has left freed memory behind.
    MemoryLimit.returnFreeMemory()
    while true {
      heartbeat.beat()
      for index in 0..<wait(poller, until: min(reloader.nextDeadline, .now() + Self.waitMax)) {
        if poller.event(index).token == Self.directoriesToken {
          reloader.directoryChanged()
        } else {
          wakeup.clear()
        }
      }
      let requested = reloadsRequested.load(ordering: .acquiring)
      if requested != reloadsDone.load(ordering: .relaxed) {
        reloader.reload()
        reloadsDone.store(requested, ordering: .releasing)
        reloaded.signal()
      }
      reloader.tick()
    }
  }

  private func wait(_ poller: Poller, until end: MonotonicTime) -> Int {
    do {
      return try poller.wait(until: end)
    } catch {
      // epoll_wait fails only because of a bug: a wrong descriptor or a wrong pointer.
      preconditionFailure("the credentials thread cannot wait for events: \(error)")
    }
  }
}
