import Sys
import Synchronization

/// The link between one worker and other threads, which wake it and read its counters.
final class WorkerControl: Sendable {
  let wakeup: Wakeup
  let counts = FrontendCounts()
  private let hasPublication = Atomic<Bool>(false)
  private let heartbeat = Heartbeat(missedMax: 5)
  private let hasEnded = Atomic<Bool>(false)

  init() throws(SystemError) {
    wakeup = try Wakeup()
  }

  /// Notifies the worker of a publication that a held request may be waiting for.
  func announce() {
    hasPublication.store(true, ordering: .releasing)
    wakeup.signal()
  }

  /// Whether there was one since the last call.
  func takePublication() -> Bool {
    hasPublication.exchange(false, ordering: .acquiringAndReleasing)
  }

  /// False if the worker has missed five heartbeats. Call this once a second: it wakes the worker,
  /// so that an idle one beats too.
  func checkHeartbeat() -> Bool {
    if hasEnded.load(ordering: .relaxed) { return true }
    wakeup.signal()
    return !heartbeat.check()
  }

  func beat() { heartbeat.beat() }

  func end() { hasEnded.store(true, ordering: .relaxed) }
}

/// The workers that serve the same listeners, and what they share.
struct WorkerGroup: Sendable {
  let configuration: FrontendConfiguration
  /// One for each worker.
  let controls: [WorkerControl]
  let capacity: ConnectionLimits
  let shutdown: ListenerShutdown

  init(_ configuration: FrontendConfiguration) throws(SystemError) {
    self.configuration = configuration
    var controls: [WorkerControl] = []
    for _ in 0..<configuration.workers { controls.append(try WorkerControl()) }
    self.controls = controls
    capacity = ConnectionLimits(
      configuration.limits.capacity, hasTLS: configuration.listeners.contains(where: \.isTLS),
      workers: controls.map(\.wakeup))
    shutdown = ListenerShutdown(workers: configuration.workers)
  }

  var name: Listener.Name { configuration.listeners[0].name }
}
