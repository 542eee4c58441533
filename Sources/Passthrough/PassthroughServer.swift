package import Redirect
import Synchronization
package import Sys
package import Telemetry

/// Relays TCP connections to the active node, for clients that cannot follow a redirect. It neither
/// terminates TLS nor looks at what it relays.
package final class PassthroughServer: Sendable {
  private let state: PassthroughState
  private let controls: [RelayControl]
  private let running: Atomic<Int>
  /// Signalled when the last loop has ended.
  package let finished: Wakeup

  /// - Parameters:
  ///   - limits: shared with the redirects, which keep at least half of the slots.
  ///   - requestSlot: asks the redirects' workers to evict an idle connection.
  package init(
    _ settings: PassthroughSettings, listeners: [ListeningSocket], threads: Int,
    cell: ActiveNodeCell, limits: SharedLimits, requestSlot: @escaping @Sendable () -> Void,
    log: Log, accessLog: LogWriter?
  ) throws(SystemError) {
    state = PassthroughState(
      settings, listeners: listeners, loops: threads, cell: cell, limits: limits,
      requestSlot: requestSlot, log: log, accessLog: accessLog)
    var controls: [RelayControl] = []
    for _ in 0..<threads { controls.append(try RelayControl()) }
    self.controls = controls
    running = Atomic(threads)
    finished = try Wakeup()
    cell.observe { [controls] in for control in controls { control.wakeup.signal() } }
  }

  /// The passthrough port's share of `--max-connections`.
  package static func connectionsMax(of total: Int) -> Int { max(1, total / 2) }

  package func start() throws(SystemError) {
    for (index, control) in controls.enumerated() {
      // Safe: once the thread has started, no other one uses the loop.
      nonisolated(unsafe) let loop = try RelayLoop(state, control: control)
      let thread = try NamedThread(named: "relay-\(index)") { [self] in
        // epoll_wait fails only because of a bug.
        do { try unsafe loop.run() } catch {
          preconditionFailure("cannot wait for events: \(error)")
        }
        control.hasEnded.store(true, ordering: .relaxed)
        if running.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 { finished.signal() }
      }
      thread.detach()
    }
  }

  /// A drain retires the open connections, and still accepts new ones.
  package func setDraining(_ isDraining: Bool) {
    if state.stage < .stopping { enter(isDraining ? .draining : .running) }
  }

  /// Stops accepting, and retires all connections.
  package func stop() { enter(.stopping) }

  package func forceClose() { enter(.forceClosing) }

  private func enter(_ stage: PassthroughState.Stage) {
    state.stage = stage
    for control in controls { control.wakeup.signal() }
  }

  package var forceClosedConnections: UInt64 {
    UInt64(controls.map(\.counts.closed).sum(.shutdownTimeout))
  }

  /// Whether all loops run. Call it once a second: it wakes them, so that an idle one beats too.
  package func checkHeartbeats() -> Bool {
    controls.filter { control in
      control.wakeup.signal()
      return !control.hasEnded.load(ordering: .relaxed) && control.heartbeat.check()
    }.isEmpty
  }

  package var metrics: [MetricFamily] { controls.map(\.counts).families }
  package var traffic: Traffic.Passthrough { controls.map(\.counts).traffic }
}

/// The link between one loop and other threads.
final class RelayControl: Sendable {
  let wakeup: Wakeup
  let counts = RelayCounts()
  let heartbeat = Heartbeat(missedMax: 5)
  let hasEnded = Atomic(false)

  init() throws(SystemError) {
    wakeup = try Wakeup()
  }
}

/// What all loops share.
final class PassthroughState: Sendable {
  enum Stage: Int, AtomicRepresentable, Comparable {
    case running, draining, stopping, forceClosing

    static func < (left: Stage, right: Stage) -> Bool { left.rawValue < right.rawValue }
  }

  let settings: PassthroughSettings
  let listeners: [ListeningSocket]
  let cell: ActiveNodeCell
  let limits: SharedLimits
  let log: Log
  let accessLog: LogWriter?
  private let share: Semaphore
  private let requestSlot: @Sendable () -> Void
  private let currentStage = Atomic(Stage.running)
  private let acceptingLoops: Atomic<Int>

  init(
    _ settings: PassthroughSettings, listeners: [ListeningSocket], loops: Int, cell: ActiveNodeCell,
    limits: SharedLimits, requestSlot: @escaping @Sendable () -> Void = {}, log: Log = .silent,
    accessLog: LogWriter? = nil
  ) {
    self.settings = settings
    self.listeners = listeners
    self.cell = cell
    self.limits = limits
    self.requestSlot = requestSlot
    self.log = log
    self.accessLog = accessLog
    share = Semaphore(PassthroughServer.connectionsMax(of: limits.slots.limit))
    acceptingLoops = Atomic(loops)
  }

  var stage: Stage {
    get { currentStage.load(ordering: .acquiring) }
    set { currentStage.store(newValue, ordering: .releasing) }
  }

  func acquireSlot() -> Bool {
    guard share.tryAcquire() else { return false }
    if limits.slots.tryAcquire() { return true }
    share.release()
    if listeners.contains(where: \.isReadable) { requestSlot() }
    return false
  }

  func releaseSlot() {
    limits.slots.release()
    share.release()
  }

  /// The last loop closes the port.
  func loopStoppedAccepting() {
    guard acceptingLoops.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 else { return }
    for listener in listeners { listener.stop() }
  }
}
