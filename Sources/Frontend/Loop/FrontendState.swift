import Sys
import Synchronization

/// The state that all workers share.
final class FrontendState: Sendable {
  enum Stage: Int, AtomicRepresentable {
    case running
    /// Health checks fail, and clients are still served. This can be cancelled.
    case draining
    /// Close idle connections, finish in-flight requests, and stop accepting.
    case stopping
    /// The shutdown timeout is over.
    case forceClosing
  }

  private let currentStage = Atomic<Stage>(.running)
  private let lastConnectionID = Atomic<UInt64>(0)
  private let schedulesEndNanoseconds = Atomic<Int64>(0)

  var stage: Stage {
    get { currentStage.load(ordering: .acquiring) }
    set { currentStage.store(newValue, ordering: .releasing) }
  }

  /// Changes between `.running` and `.draining`, and leaves the later stages alone.
  func setDraining(_ isDraining: Bool) {
    _ = currentStage.compareExchange(
      expected: isDraining ? .running : .draining, desired: isDraining ? .draining : .running,
      ordering: .releasing)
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
