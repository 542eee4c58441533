import Sys

/// Decides how large the kernel's buffers may get for one direction of a relay (a *flow*).
///
/// With high latency, full speed needs megabytes of buffers, and the `BufferBudget` cannot give
/// that much to every flow. So only busy flows get large buffers:
/// - When a flow is fast, or its send buffer is full, it reserves memory in the budget. The kernel
///   may then grow (autotune) its buffers.
/// - If the budget is used up, or the flow has been slow for a second, its buffers get fixed sizes.
///
/// A receive buffer keeps its size when it becomes fixed. If it shrank, the kernel would drop data
/// that the peer is already allowed to send. So whatever the buffer has grown by stays charged to
/// the budget. Before Linux 5.14, a fixed buffer cannot autotune again.
struct BufferTuning {
  enum Mode { case initial, fixed, autotuned }

  static let period = Duration.seconds(1)
  /// A flow counts as fast once it moves this many bytes in one `period`. A slower flow needs no
  /// reservation: it moves too little for the kernel to grow its buffers beyond their budgeted
  /// size.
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
