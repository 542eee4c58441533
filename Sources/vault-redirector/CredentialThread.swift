import Synchronization
import Sys
import TLS
import Telemetry

/// Keeps certificates, revocation lists and ticket keys up to date, on its own thread named
/// `credentials`.
///
/// Loading a long revocation list takes seconds, and reading from a file system that does not
/// answer has no end. On the main thread, signals would wait for that. The thread has a lower
/// priority than the workers: clients wait for them, and nobody waits for this one.
final class CredentialThread: Sendable {
  // The poller's tokens: a request to reload, and changes in directories.
  private static let wakeupToken: UInt64 = 1
  private static let directoriesToken: UInt64 = 2
  /// The longest wait of the thread, also if there is nothing to do. A replaced revocation list is
  /// freed in the first turn in which no worker uses it.
  private static let waitMax = Duration.seconds(1)

  /// The context for new connections; workers load it from here.
  let contexts: Published<TLSContext>
  /// The results of reloads, for metrics and operators.
  let counts: CredentialCounts
  /// Nil when the thread has it.
  private let rotation: Mutex<CredentialRotation?>
  private let log: Log
  private let wakeup: Wakeup
  /// How many reloads were asked for.
  private let reloadsWanted = Atomic(0)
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
    metrics: MetricsRegistry
  ) throws(StartupError) {
    let rotation = try CredentialRotation(
      configuration, watchesFiles: watchesFiles, log: log, logWriter: logWriter, metrics: metrics)
    contexts = rotation.contexts
    counts = rotation.counts
    self.rotation = Mutex(rotation)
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
    guard let rotation = rotation.withLock({ $0.take() }) else { return }
    rotation.warnAtStart()
    let poller = try Poller()
    try poller.add(wakeup.fileDescriptor, .read, token: Self.wakeupToken)
    if let number = rotation.number {
      try poller.add(number, .read, token: Self.directoriesToken)
    }
    try NamedThread(named: "credentials") { self.run(rotation, poller) }.detach()
  }

  /// Handles SIGHUP: the thread loads all files, even if they have not changed.
  func reload() {
    reloadsWanted.add(1, ordering: .releasing)
    wakeup.signal()
  }

  /// A reload that was asked for has not ended.
  var isReloading: Bool {
    reloadsDone.load(ordering: .acquiring) != reloadsWanted.load(ordering: .relaxed)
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

  private func run(_ rotation: CredentialRotation, _ poller: Poller) {
    // What the start has left.
    MemoryLimit.returnFreeMemory()
    while true {
      heartbeat.beat()
      for index in 0..<wait(poller, until: min(rotation.nextTurn, .now() + Self.waitMax)) {
        if poller.event(index).token == Self.directoriesToken {
          rotation.directoryChanged()
        } else {
          wakeup.clear()
        }
      }
      let wanted = reloadsWanted.load(ordering: .acquiring)
      if wanted != reloadsDone.load(ordering: .relaxed) {
        rotation.reload()
        reloadsDone.store(wanted, ordering: .releasing)
        reloaded.signal()
      }
      rotation.turn()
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
