import Handover
import Redirect
import Serving
import Sys

/// Decides the stages of a shutdown: which comes first, which follows, and when.
///
/// ```
/// signal ─► preparingRestart ─► restarting ──────────┐
///   │              ▼                                 ▼
///   └─────────► draining ─► finishingRelays ─► stopping ─► forceClosing
/// ```
///
/// `preparingRestart` and `finishingRelays` are skipped if they have nothing to do.
///
/// `preparingRestart` is a separate stage, because it can still turn into a drain, and `restarting`
/// cannot. If a failover is under way when the preparation ends, the process drains. A restart
/// would give held requests 503, and the next process would not know of a pause.
///
/// Known limit: a host with a passthrough port always drains, because relays are not handed to the
/// next process. Handing them over through systemd's descriptor store would allow a restart in
/// under 2 s. But it would need about 600 lines and a stored format, and a relay could outlive the
/// settings that admitted it.
struct ShutdownSequence {
  /// For this long before a quick restart, each response closes its connection. So any idle
  /// connection that the restart closes has been idle for at least this long.
  ///
  /// Apache HttpClient needs that: it tests a connection before reuse only after two idle seconds.
  /// Without the test, it would send a POST on the closed connection, and not repeat the POST.
  static let preparationTime = Duration.seconds(3)

  let drainDelay: Duration
  let timeout: Duration
  let quickRestart: QuickRestart

  /// Which ports still have clients, or accept them.
  struct OpenPorts {
    var redirects: Bool
    var relays: Bool
  }

  struct Step: Equatable {
    var stage: Lifecycle.Stage
    /// Set if this stage is a drain in place of a quick restart.
    var drainReason: DrainReason?
  }

  /// The stage that the first SIGTERM or SIGINT begins. Without a restart permit, that is a drain.
  ///
  /// - Parameter hasConnections: whether a client port has an open connection.
  func first(
    after stage: Lifecycle.Stage, permit: RestartPermit?, hasConnections: Bool,
    destination: Destination, now: MonotonicTime
  ) -> Step {
    guard let permit else { return drain(after: stage, reason: nil, now: now) }
    if let reason = quickRestart.drainReason(despite: permit) {
      return drain(after: stage, reason: reason, now: now)
    }
    if destination.suspicion == .lasting { return drain(after: stage, reason: .failover, now: now) }
    if stage.drainStart != nil { return drain(after: stage, reason: .drainHasBegun, now: now) }
    let hasTarget = destination.node != nil
    if hasTarget, hasConnections {
      return Step(stage: .preparingRestart(until: now + Self.preparationTime, drainStart: nil))
    }
    // If this process has no target, end its holds, because the held requests would wait in vain.
    // Restart anyway: the permit file means that the next process can find a target.
    return Step(stage: .restarting(schedule(from: now), keepsHolds: hasTarget))
  }

  /// The longest time from the first stage to `forceClosing`.
  func timeMax(from first: Lifecycle.Stage) -> Duration {
    guard case .preparingRestart = first else { return drainDelay + timeout }
    return Self.preparationTime + drainDelay + timeout
  }

  /// When the stage ends; nil if time alone does not end it.
  func end(of stage: Lifecycle.Stage, open: OpenPorts) -> MonotonicTime? {
    switch stage {
    case .draining(let since, isFinal: true): since + drainDelay
    case .finishingRelays(let schedule): open.relays ? schedule.lastSecond : .zero
    case .preparingRestart(let end, _): end
    case .restarting(let schedule, _): open.redirects ? schedule.deadline : .zero
    case .stopping(let schedule): schedule.deadline
    case .running, .draining, .forceClosing: nil
    }
  }

  /// The step that follows `stage`; nil while that stage lasts.
  func next(
    after stage: Lifecycle.Stage, open: OpenPorts, destination: Destination, now: MonotonicTime
  ) -> Step? {
    guard let end = end(of: stage, open: open), now >= end else { return nil }
    switch stage {
    case .preparingRestart:
      // This stage begins only with a target. If there is none now, an election has begun.
      let isFailover = destination.node == nil || destination.suspicion == .lasting
      if isFailover { return drain(after: stage, reason: .failover, now: now) }
      if stage.drainStart != nil { return drain(after: stage, reason: .drainHasBegun, now: now) }
      return Step(stage: .restarting(schedule(from: now), keepsHolds: true))
    case .draining:
      let schedule = schedule(from: now)
      return Step(stage: open.relays ? .finishingRelays(schedule) : .stopping(schedule))
    case .finishingRelays(let schedule), .restarting(let schedule, _):
      return Step(stage: .stopping(schedule))
    case .stopping:
      return Step(stage: .forceClosing)
    case .running, .forceClosing:
      return nil
    }
  }

  /// Begins the shutdown's drain. If the operator has already started a drain, `drainDelay` counts
  /// from that start.
  private func drain(after stage: Lifecycle.Stage, reason: DrainReason?, now: MonotonicTime) -> Step
  {
    Step(stage: .draining(since: stage.drainStart ?? now, isFinal: true), drainReason: reason)
  }

  private func schedule(from start: MonotonicTime) -> StopSchedule {
    StopSchedule(start: start, timeout: timeout)
  }
}
