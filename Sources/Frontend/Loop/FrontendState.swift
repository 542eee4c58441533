import Serving
import Synchronization
import Sys

/// The state that all workers share.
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

  /// The latest `DrainController.scheduleEnd` of all workers.
  var schedulesEnd: MonotonicTime {
    MonotonicTime(nanoseconds: schedulesEndNanoseconds.load(ordering: .relaxed))
  }

  func extendSchedules(to time: MonotonicTime) {
    schedulesEndNanoseconds.max(time.nanoseconds, ordering: .relaxed)
  }
}
