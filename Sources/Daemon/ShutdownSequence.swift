import Serving
import Sys

/// Which stage of a shutdown follows which, and when.
struct ShutdownSequence {
  let drainDelay: Duration
  let timeout: Duration

  /// Nil if time alone does not end this stage.
  func end(of stage: Lifecycle.Stage, hasRelays: Bool) -> MonotonicTime? {
    switch stage {
    case .draining(let since, isFinal: true): since + drainDelay
    case .finishingRelays(let schedule): hasRelays ? schedule.lastSecond : .zero
    case .stopping(let schedule): schedule.deadline
    case .running, .draining, .forceClosing: nil
    }
  }

  /// Nil while the stage lasts.
  func next(after stage: Lifecycle.Stage, hasRelays: Bool, now: MonotonicTime) -> Lifecycle.Stage? {
    guard let end = end(of: stage, hasRelays: hasRelays), now >= end else { return nil }
    switch stage {
    case .draining:
      let schedule = StopSchedule(start: now, timeout: timeout)
      return hasRelays ? .finishingRelays(schedule) : .stopping(schedule)
    case .finishingRelays(let schedule):
      return .stopping(schedule)
    case .stopping:
      return .forceClosing
    case .running, .forceClosing:
      return nil
    }
  }
}
