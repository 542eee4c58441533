import Synchronization
import Sys

/// Holds the current `ClientTrust`, against which every client certificate is verified.
///
/// The `TLSContext`s from before and after a reload share one store. So reloaded CAs and CRLs also
/// apply to clients that are already connected, and an old context keeps no old CRLs in memory.
final class ClientTrustStore: Sendable {
  private let current: Published<ClientTrust>
  /// Replaced `ClientTrust`s that workers may still be using. They are kept here so that the
  /// publishing thread frees them: freeing a large CRL would block a worker for too long.
  private let retired = Mutex<[ClientTrust]>([])

  init(_ trust: ClientTrust) {
    current = Published(trust)
  }

  /// Grows by one with each call of `publish`. A client that was verified in an earlier generation
  /// must be verified again.
  var generation: UInt64 { current.generation }

  func load() -> ClientTrust { current.load() }

  func publish(_ trust: ClientTrust) {
    let old = current.publish(trust)
    retired.withLock { $0.append(old) }
  }

  /// Frees the replaced values that no worker uses any more. Called by the publishing thread only.
  func releaseRetired() {
    var freesLargeCRL = false
    retired.withLock { retired in
      for index in retired.indices.reversed() where isKnownUniquelyReferenced(&retired[index]) {
        freesLargeCRL = retired.remove(at: index).hasLargeCRL || freesLargeCRL
      }
    }
    // A large CRL consists of many small allocations. malloc would keep their memory for reuse
    // instead of returning it to the kernel.
    if freesLargeCRL { MemoryLimit.returnFreeMemory() }
  }
}
