import Sys

/// Decides how large the kernel's buffers for one direction of a relay may get.
///
/// Full speed on a long path takes megabytes, which the budget can give to only a few flows. So a
/// flow that is fast or blocked reserves the largest buffers, and the kernel then autotunes them.
/// The buffers become fixed if the reservation fails, or after a second with little traffic.
///
/// A fixed receive buffer keeps its size, which is charged to the budget: shrinking it below the
/// advertised window would make the kernel drop segments. Before Linux 5.14, a fixed buffer cannot
/// autotune again.
struct BufferTuning {
  enum Mode { case initial, fixed, autotuned }

  static let period = Duration.seconds(1)
  /// The bytes per period from which a flow counts as fast. A slower flow does not make the kernel
  /// grow its buffers beyond the budget.
  static let bulkBytes = 64 << 10

  private(set) var mode = Mode.initial
  private var chargedBytes = 0
  private var periodEnd = MonotonicTime.zero
  private var periodBytes = 0

  /// When to call `update` even without traffic; nil if there is no need.
  var deadline: MonotonicTime? { mode == .autotuned ? periodEnd : nil }

  /// - Returns: the new mode, if it has changed. After `.fixed`, call `charge`.
  mutating func update(bytes: Int, isBlocked: Bool, _ budget: BufferBudget, now: MonotonicTime)
    -> Mode?
  {
    let oldMode = mode
    periodBytes += bytes
    let isBulk = isBlocked || periodBytes >= Self.bulkBytes
    if isBulk, mode != .autotuned { reserveLargestBuffers(budget) }
    if periodEnd <= now {
      if !isBulk, mode == .autotuned { mode = .fixed }
      periodEnd = now + Self.period
      periodBytes = 0
    }
    return mode == oldMode ? nil : mode
  }

  private mutating func reserveLargestBuffers(_ budget: BufferBudget) {
    let needed = budget.autotuningMax.totalBytes
    let isReserved = budget.reserve(needed - chargedBytes)
    if isReserved { chargedBytes = needed }
    mode = isReserved ? .autotuned : .fixed
  }

  /// Replaces the reservation with a charge for the receive buffer's bytes beyond `fixedBuffers`.
  ///
  /// - Parameter receiveBytes: the buffer's size; nil if the kernel may still grow it.
  mutating func charge(receiveBytes: Int?, to budget: BufferBudget) {
    let size = receiveBytes ?? budget.autotuningMax.receiveBytes
    let excess = max(0, size - PassthroughSettings.fixedBuffers.receiveBytes)
    budget.adjust(by: excess - chargedBytes)
    chargedBytes = excess
  }

  /// Call it when the sockets close.
  mutating func release(_ budget: BufferBudget) {
    budget.adjust(by: -chargedBytes)
    chargedBytes = 0
  }
}
