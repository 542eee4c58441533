import Synchronization
package import Sys

/// A clock that moves only when `advance` is called, or with each reading by `step`.
package final class ManualClock: Sendable {
  private static let start = MonotonicTime.zero + .seconds(1000)
  private static let startEpochSeconds: Int64 = 1_795_301_377

  private let nanoseconds = Atomic<Int64>(0)
  private let step: Int64

  package init(step: Duration = .zero) {
    self.step = step.wholeNanoseconds
  }

  package func advance(by duration: Duration) {
    nanoseconds.add(duration.wholeNanoseconds, ordering: .relaxed)
  }

  package var now: Moment {
    let elapsed = nanoseconds.add(step, ordering: .relaxed).newValue
    return Moment(
      monotonic: MonotonicTime(nanoseconds: Self.start.nanoseconds + elapsed),
      epochSeconds: Self.startEpochSeconds + elapsed / 1_000_000_000)
  }

  package var source: TimeSource { TimeSource { [self] in now } }
}
