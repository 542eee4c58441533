import Synchronization
import Sys

/// The kernel memory that all relays together may use beyond their fixed buffers.
///
/// Fixed buffers allow about 100 KiB per round trip. To go faster, a `Flow` lets the kernel
/// autotune its buffers. It first reserves the maxima of `tcp_rmem` and `tcp_wmem` as read at
/// startup, or 36 MiB if the unit hides `/proc/sys`. With large maxima, few flows fit the budget,
/// so a few stalled readers can confine all other transfers to their fixed buffers.
final class BufferBudget: Sendable {
  /// The sizes to which the kernel may grow the buffers of one direction.
  let autotuningMax: SocketBuffers
  private let limit: Int
  private let charged = Mutex(0)

  /// - Parameter bytes: raised to what one direction needs to autotune.
  init(bytes: Int, autotuningMax: SocketBuffers) {
    self.autotuningMax = autotuningMax
    limit = max(bytes, autotuningMax.totalBytes)
  }

  var chargedBytes: Int { charged.withLock { $0 } }

  /// Reserves memory that is not in use yet; false if that would exceed the limit.
  func reserve(_ bytes: Int) -> Bool {
    charged.withLock { charged in
      guard charged + bytes <= limit else { return false }
      charged += bytes
      return true
    }
  }

  /// Charges bytes that the kernel has already granted, even beyond the limit. A negative value
  /// frees bytes.
  func adjust(by bytes: Int) {
    guard bytes != 0 else { return }
    charged.withLock { $0 += bytes }
  }
}
