import Sys
import Synchronization

/// A clock that moves only when `advance` is called, or with each reading by `step`.
final class ManualClock: Sendable {
  private let nanoseconds = Atomic<Int64>(1_000_000_000)
  private let step: Int64

  init(step: Duration = .zero) {
    self.step = step.wholeNanoseconds
  }

  func advance(_ duration: Duration) {
    nanoseconds.add(duration.wholeNanoseconds, ordering: .relaxed)
  }

  var source: TimeSource {
    TimeSource { [self] in
      let now = nanoseconds.add(step, ordering: .relaxed).newValue
      return Moment(monotonic: MonotonicTime(nanoseconds: now), epochSeconds: 0)
    }
  }
}
