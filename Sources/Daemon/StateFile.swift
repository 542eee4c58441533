import Discovery
import Synchronization
import Sys
import Telemetry

/// Writes `--state-file`, on a thread of its own, because a disk can hang.
final class StateFile: Sendable {
  /// How often the file is written if nothing changes but the time of the target's last
  /// confirmation.
  private static let interval = Duration.seconds(60)

  private let path: String
  private let log: Log
  private let wakeup: Wakeup
  /// The state to write; nil until discovery has run.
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
    // Safe: once the new thread has started, no other thread uses the poller.
    nonisolated(unsafe) let poller = try Poller()
    try unsafe poller.add(wakeup.fileDescriptor, .read, token: 0)
    var started: NamedThread? = try NamedThread(named: "state") { [self] in run(unsafe poller) }
    thread.withLock { $0 = started.take() }
  }

  /// Writes the file a last time, and waits at most `limit` for the thread to end.
  func stop(within limit: Duration) {
    isStopping.store(true, ordering: .releasing)
    wakeup.signal()
    _ = thread.withLock { $0.take() }?.join(within: limit)
  }

  private func run(_ poller: Poller) {
    var lastFailure: Failure?
    var isLast = false
    while !isLast {
      _ = try? poller.wait(milliseconds: Self.interval.pollMilliseconds)
      wakeup.clear()
      isLast = isStopping.load(ordering: .acquiring)
      guard let state = latest.withLock({ $0 }) else { continue }
      let failure = write(state)
      if let failure, failure.keepsFormerTarget != lastFailure?.keepsFormerTarget {
        warn(of: failure)
      }
      lastFailure = failure
    }
  }

  private struct Failure {
    let reason: String
    var keepsFormerTarget = false
  }

  private func write(_ state: SavedState) -> Failure? {
    let file: FileContents?
    do { file = try SavedState.replaceableFile(at: path) } catch {
      return Failure(reason: "it \(error)")
    }
    let bytes = state.json
    do { try replaceFile(at: path, with: bytes.span) } catch {
      let old = file.flatMap { try? SavedState(json: $0.copiedBytes, options: state.options) }
      guard let old, old.hasFormerTarget(comparedTo: state) else {
        return Failure(reason: "\(error)")
      }
      // The file cannot be replaced and still names a former target, so overwrite it in place.
      // Otherwise a restart while the member source is down would send clients to that node.
      let isRemoved = overwrite(with: state.withoutTarget.json) || overwrite(with: [])
      return Failure(reason: "\(error)", keepsFormerTarget: !isRemoved)
    }
    return nil
  }

  private func overwrite(with bytes: [UInt8]) -> Bool {
    do { try overwriteFile(at: path, with: bytes.span) } catch { return false }
    return true
  }

  private func warn(of failure: Failure) {
    log.warning(
      .stateFileFailed,
      failure.keepsFormerTarget
        ? "cannot write --state-file, which names a former target; delete it before a restart"
        : "cannot write --state-file; a restart may forget the target",
      metadata: ["path": "\(redacted(path))", "reason": "\(failure.reason)"])
  }
}
