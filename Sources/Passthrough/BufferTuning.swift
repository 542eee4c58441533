import Sys

/// Decides how large the kernel's buffers may get for one direction of a relay (a *flow*).
///
/// Full speed on a long path takes megabytes, and the `BufferBudget` has room for only a few such
/// flows. So:
/// - A flow that is fast, or whose send buffer is full, reserves the largest buffer sizes in the
///   budget. The kernel may then grow (autotune) its buffers.
/// - The sizes become fixed if the reservation fails, or after a second with little traffic.
///
/// Fixing a receive buffer does not shrink it, because the kernel would drop data that the peer is
/// already allowed to send. So whatever the buffer has grown by stays charged to the budget. Before
/// Linux 5.14, a fixed buffer cannot autotune again.
struct BufferTuning {
  enum Mode { case initial, fixed, autotuned }

  static let period = Duration.seconds(1)
  /// A flow counts as fast once it moves this many bytes in one `period`. A slower flow does not
  /// make the kernel grow its buffers beyond the budget.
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

  /// Updates the budget once the buffers are fixed. It frees the reservation, and charges only the
  /// part of the receive buffer that exceeds `fixedBuffers`.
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
