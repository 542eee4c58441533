import Synchronization
import Sys

/// The kernel memory that all relays together may use beyond their fixed-size socket buffers.
///
/// Fixed buffers allow about 100 KiB per round trip. To go faster, one direction of a relay lets
/// the kernel grow (autotune) its buffers. That direction must first reserve the buffers' largest
/// possible size in this budget. That size is the sum of the maxima of `tcp_rmem` and `tcp_wmem` at
/// startup, or 36 MiB if the unit hides `/proc/sys`.
///
/// Known limit: with large maxima, a few stalled readers can reserve the whole budget. All other
/// transfers then keep their fixed buffers.
final class BufferBudget: Sendable {
  /// The sizes to which the kernel may grow the buffers of one direction.
  let autotuningMax: SocketBuffers
  private let limit: Int
  private let charged = Mutex(0)

  /// - Parameter bytes: the budget. It is raised if necessary, so that at least one direction of
  ///   one relay can autotune.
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
