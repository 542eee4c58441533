import Serving
import Sys

/// Which stage of a shutdown follows which, and when.
struct ShutdownSequence {
  let drainDelay: Duration
  let timeout: Duration

  /// Which ports still have clients, or accept them.
  struct OpenPorts {
    var redirects: Bool
    var relays: Bool
  }

  /// Nil if time alone does not end this stage.
  func end(of stage: Lifecycle.Stage, open: OpenPorts) -> MonotonicTime? {
    switch stage {
    case .draining(let since, isFinal: true): since + drainDelay
    case .finishingRelays(let schedule): open.relays ? schedule.lastSecond : .zero
    case .restarting(let schedule, _): open.redirects ? schedule.deadline : .zero
    case .stopping(let schedule): schedule.deadline
    case .running, .draining, .forceClosing: nil
    }
  }

  /// Nil while the stage lasts.
  func next(after stage: Lifecycle.Stage, open: OpenPorts, now: MonotonicTime) -> Lifecycle.Stage? {
    guard let end = end(of: stage, open: open), now >= end else { return nil }
    switch stage {
    case .draining:
      let schedule = StopSchedule(start: now, timeout: timeout)
      return open.relays ? .finishingRelays(schedule) : .stopping(schedule)
    case .finishingRelays(let schedule), .restarting(let schedule, _):
      return .stopping(schedule)
    case .stopping:
      return .forceClosing
    case .running, .forceClosing:
      return nil
    }
  }
}
