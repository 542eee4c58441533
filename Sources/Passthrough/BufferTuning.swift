import Sys

/// Decides how large the kernel's buffers for one direction of a relay may get.
///
/// Full speed on a long path takes megabytes, which the memory budget has only for a few. So a flow
/// that is fast or blocked needs a permit, and without one its buffers are fixed. It returns the
/// permit after a slow second.
struct BufferTuning {
  enum Mode { case initial, fixed, autotuned }

  static let period = Duration.seconds(1)
  /// Less in a period does not make the kernel grow the buffers beyond the budget.
  static let bulkBytes = 64 << 10

  private(set) var mode = Mode.initial
  private var periodEnd = MonotonicTime.zero
  private var periodBytes = 0

  /// When to call `update` although nothing moves.
  var deadline: MonotonicTime? { mode == .autotuned ? periodEnd : nil }

  /// - Returns: whether `mode` has changed.
  mutating func update(bytes: Int, isBlocked: Bool, permits: Semaphore, now: MonotonicTime) -> Bool
  {
    let old = mode
    periodBytes += bytes
    if isBlocked || periodBytes >= Self.bulkBytes {
      if mode != .autotuned { mode = permits.tryAcquire() ? .autotuned : .fixed }
    } else if periodEnd <= now {
      release(permits)
    }
    if periodEnd <= now { (periodEnd, periodBytes) = (now + Self.period, 0) }
    return mode != old
  }

  mutating func release(_ permits: Semaphore) {
    guard mode == .autotuned else { return }
    permits.release()
    mode = .fixed
  }
}
