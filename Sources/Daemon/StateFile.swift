import Discovery
import Synchronization
import Sys
import Telemetry

/// `--state-file`. It is written on a thread of its own, because a disk can hang.
final class StateFile: Sendable {
  /// How often it is written while only the time of the confirmation changes.
  private static let interval = Duration.seconds(60)

  private let path: String
  private let log: Log
  private let wakeup: Wakeup
  /// Nil until discovery has run.
  private let latest = Mutex<SavedState?>(nil)
  private let isStopping = Atomic(false)
  private let thread = Mutex<NamedThread?>(nil)

  init(path: String, log: Log) throws(SystemError) {
    self.path = path
    self.log = log
    wakeup = try Wakeup()
  }

  func update(_ state: SavedState) {
    let old = latest.withLock { exchange(&$0, with: state) }
    if let old, !state.differs(from: old) { return }
    wakeup.signal()
  }

  func start() throws(SystemError) {
    // Safe: once the thread has started, no other one uses the poller.
    nonisolated(unsafe) let poller = try Poller()
    try unsafe poller.add(wakeup.fileDescriptor, .read, token: 0)
    var started: NamedThread? = try NamedThread(named: "state") { [self] in run(unsafe poller) }
    thread.withLock { $0 = started.take() }
  }

  /// Writes the file once more.
  func stop(within limit: Duration) {
    isStopping.store(true, ordering: .releasing)
    wakeup.signal()
    _ = thread.withLock { $0.take() }?.join(within: limit)
  }

  private func run(_ poller: Poller) {
    var hasFailed = false
    var isLast = false
    while !isLast {
      _ = try? poller.wait(milliseconds: Self.interval.pollMilliseconds)
      wakeup.clear()
      isLast = isStopping.load(ordering: .acquiring)
      guard let bytes = latest.withLock({ $0 })?.json else { continue }
      let failure = write(bytes)
      let wasFailing = hasFailed
      hasFailed = failure != nil
      if let failure, !wasFailing {
        log.warning(
          .stateFileFailed, "cannot write --state-file; a restart will forget the target",
          metadata: ["path": "\(redacted(path))", "reason": "\(failure)"])
      }
    }
  }

  private func write(_ bytes: [UInt8]) -> String? {
    do { _ = try SavedState.replaceableFile(at: path) } catch { return "it \(error)" }
    do { try replaceFile(at: path, with: bytes.span) } catch { return "\(error)" }
    return nil
  }
}
