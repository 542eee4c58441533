import Serving
import Synchronization
import Sys

final class FrontendState: Sendable {
  let lifecycle: Lifecycle
  private let lastConnectionID = Atomic<UInt64>(0)
  private let schedulesEndNanoseconds = Atomic<Int64>(0)

  init(_ lifecycle: Lifecycle) {
    self.lifecycle = lifecycle
  }

  func nextConnectionID() -> UInt64 {
    lastConnectionID.wrappingAdd(1, ordering: .relaxed).newValue
  }

  /// During a stop, when the last worker stops accepting: the latest `DrainController.scheduleEnd`.
  /// Workers with a schedule of at most 100 ms are left out.
  var schedulesEnd: MonotonicTime {
    MonotonicTime(nanoseconds: schedulesEndNanoseconds.load(ordering: .relaxed))
  }

  func extendSchedules(to time: MonotonicTime) {
    schedulesEndNanoseconds.max(time.nanoseconds, ordering: .relaxed)
  }
}
