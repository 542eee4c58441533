import Synchronization
package import Sys
package import Telemetry

/// Where the process is between its start and its exit. Any thread may read or change it, and a
/// change applies to every request that arrives after the call has returned.
package final class Lifecycle: Sendable {
  package enum Stage: Equatable, Sendable {
    case running
    /// Health checks fail, and clients are still served. Only a drain that is not final can end.
    case draining(since: MonotonicTime, isFinal: Bool)
    /// The passthrough port stops. That can take long, so the HTTP ports serve as in a drain.
    case finishingRelays(StopSchedule)
    /// In place of a drain, when a new process follows at once. The client ports stop, and health
    /// checks pass meanwhile. Without `keepsHolds`, no request is held any longer.
    case restarting(StopSchedule, keepsHolds: Bool)
    /// The HTTP listeners close too, and open requests are finished.
    case stopping(StopSchedule)
    case forceClosing
  }

  private let state = Mutex((stage: Stage.running, isStalled: false))
  /// Follows from `state`, so that a request takes no lock.
  private let failsHealth = Atomic(false)
  private let log: Log

  package init(log: Log) {
    self.log = log
  }

  package var stage: Stage { state.withLock { $0.stage } }

  /// Whether load balancers should send new clients elsewhere.
  package var isDraining: Bool { failsHealth.load(ordering: .acquiring) }

  /// - Returns: false if the process is shutting down, which cannot be cancelled.
  @discardableResult
  package func setDraining(_ isOn: Bool, now: MonotonicTime) -> Bool {
    let old = update { state in
      switch (state.stage, isOn) {
      case (.running, true): state.stage = .draining(since: now, isFinal: false)
      case (.draining(_, isFinal: false), false): state.stage = .running
      default: break
      }
    }
    if isOn, old == .running {
      log.warning(.drainStarted, "draining: health checks fail, so that new clients go elsewhere")
    } else if !isOn, case .draining(_, isFinal: false) = old {
      log.warning(.drainEnded, "drain cancelled: health checks pass again")
    }
    return isOn || !old.isFinal
  }

  /// Begins the last drain. An earlier one counts towards its time.
  package func shutDown(now: MonotonicTime) {
    update { state in
      if state.stage == .running { state.stage = .draining(since: now, isFinal: true) }
      if case .draining(let since, _) = state.stage {
        state.stage = .draining(since: since, isFinal: true)
      }
    }
  }

  /// Begins a stop without a drain. The caller wakes the loops.
  ///
  /// - Returns: false if a drain has begun. A load balancer may have noticed it, so it is finished.
  package func restart(_ schedule: StopSchedule, keepsHolds: Bool) -> Bool {
    let old = update { state in
      if state.stage == .running { state.stage = .restarting(schedule, keepsHolds: keepsHolds) }
    }
    return old == .running
  }

  /// The caller wakes the loops.
  package func enter(_ stage: Stage) { update { $0.stage = stage } }

  /// Fails health checks while every loop of a client port is stuck. A load balancer that checks
  /// another port would not notice otherwise.
  package func setStalled(_ isStalled: Bool) { update { $0.isStalled = isStalled } }

  /// - Returns: the stage before the change.
  @discardableResult
  private func update(_ change: (inout (stage: Stage, isStalled: Bool)) -> Void) -> Stage {
    state.withLock { state in
      let old = state.stage
      change(&state)
      failsHealth.store(!state.stage.passesHealth || state.isStalled, ordering: .releasing)
      return old
    }
  }
}

extension Lifecycle.Stage {
  package var passesHealth: Bool {
    switch self {
    case .running, .restarting: true
    case .draining, .finishingRelays, .stopping, .forceClosing: false
    }
  }

  /// Whether the process is shutting down, which cannot be cancelled.
  package var isFinal: Bool {
    if case .draining(_, let isFinal) = self { isFinal } else { self != .running }
  }
}
