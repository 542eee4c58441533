import Synchronization
package import Sys
package import Telemetry

/// Where the process is between its start and its exit. Any thread may read or change it, and a
/// change applies to every request that arrives after the call has returned.
package final class Lifecycle: Sendable {
  package enum Stage: Equatable, Sendable {
    case running
    /// Health checks fail, and clients are still served. A final drain is part of a shutdown, and
    /// cannot be cancelled.
    case draining(since: MonotonicTime, isFinal: Bool)
    /// The passthrough port is stopping, and waits for its relays. That can take long, so the HTTP
    /// ports keep serving meanwhile, with failing health checks.
    case finishingRelays(StopSchedule)
    /// The three seconds before a quick restart. Responses close their connections, and health
    /// checks pass. `drainStart` is set if an operator starts a drain meanwhile. Health checks then
    /// fail, and the process drains and stops without a quick restart.
    case preparingRestart(until: MonotonicTime, drainStart: MonotonicTime?)
    /// A quick restart: the client ports stop without a drain, and health checks pass meanwhile.
    /// `keepsHolds` is false if this process has no target. Its holds then end at once.
    case restarting(StopSchedule, keepsHolds: Bool)
    /// All listeners stop accepting, and open requests are finished.
    case stopping(StopSchedule)
    case forceClosing
  }

  private let state = Mutex((stage: Stage.running, isStalled: false))
  // These two flags are derived from `state`, so that a request can read them without a lock.
  private let failsHealth = Atomic(false)
  private let isInQuickRestart = Atomic(false)
  private let log: Log

  package init(log: Log) {
    self.log = log
  }

  package var stage: Stage { state.withLock { $0.stage } }

  /// Whether load balancers should send new clients elsewhere.
  package var isDraining: Bool { failsHealth.load(ordering: .acquiring) }

  /// Whether a quick restart is being prepared or is under way.
  package var isRestarting: Bool { isInQuickRestart.load(ordering: .acquiring) }

  /// - Returns: false if asked to end the drain during a shutdown, which cannot be cancelled.
  @discardableResult
  package func setDraining(_ isOn: Bool, now: MonotonicTime) -> Bool {
    let (old, new) = update { state in
      switch (state.stage, isOn) {
      case (.running, true):
        state.stage = .draining(since: now, isFinal: false)
      case (.preparingRestart(let end, drainStart: nil), true):
        state.stage = .preparingRestart(until: end, drainStart: now)
      case (.draining(_, isFinal: false), false):
        state.stage = .running
      default:
        break
      }
    }
    if new != old, isOn {
      log.warning(.drainStarted, "draining: health checks fail, so that new clients go elsewhere")
    } else if new != old {
      log.warning(.drainEnded, "drain cancelled: health checks pass again")
    }
    return isOn || !old.isFinal
  }

  /// Enters the stage that `next` returns, if any. `next` runs under the lock, so a drain that
  /// another thread starts meanwhile is not lost. The caller must wake the loops.
  package func advance(to next: (_ current: Stage) -> Stage?) {
    update { $0.stage = next($0.stage) ?? $0.stage }
  }

  /// The caller must wake the loops afterwards.
  package func enter(_ stage: Stage) { update { $0.stage = stage } }

  /// Fails health checks while every loop of a client port is stuck. Otherwise the health port,
  /// which has its own thread, would keep reporting success.
  package func setStalled(_ isStalled: Bool) { update { $0.isStalled = isStalled } }

  @discardableResult
  private func update(
    _ change: (inout (stage: Stage, isStalled: Bool)) -> Void
  ) -> (old: Stage, new: Stage) {
    state.withLock { state in
      let old = state.stage
      change(&state)
      failsHealth.store(!state.stage.passesHealth || state.isStalled, ordering: .releasing)
      isInQuickRestart.store(state.stage.isQuickRestart, ordering: .releasing)
      return (old, state.stage)
    }
  }
}

extension Lifecycle.Stage {
  package var passesHealth: Bool {
    switch self {
    case .running, .restarting: true
    case .preparingRestart(_, let drainStart): drainStart == nil
    case .draining, .finishingRelays, .stopping, .forceClosing: false
    }
  }

  /// When the drain of this stage began; nil if it has none.
  package var drainStart: MonotonicTime? {
    switch self {
    case .draining(let since, _): since
    case .preparingRestart(_, let drainStart): drainStart
    case .running, .finishingRelays, .restarting, .stopping, .forceClosing: nil
    }
  }

  fileprivate var isQuickRestart: Bool {
    switch self {
    case .preparingRestart, .restarting: true
    case .running, .draining, .finishingRelays, .stopping, .forceClosing: false
    }
  }

  /// Whether the process is shutting down, which cannot be cancelled.
  package var isFinal: Bool {
    if case .draining(_, let isFinal) = self { isFinal } else { self != .running }
  }
}
