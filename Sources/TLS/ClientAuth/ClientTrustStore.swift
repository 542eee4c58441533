import Synchronization
import Sys

/// Verifies the certificates of all clients, whichever context their connection began with.
///
/// All contexts share one store. Reloaded CAs and CRLs therefore apply to connected clients
/// too, and no context keeps old ones.
final class ClientTrustStore: Sendable {
  private let current: Published<ClientTrust>
  /// Replaced values that workers may still be using. Freeing a long CRL would block a worker for
  /// too long, so the publishing thread does it.
  private let retired = Mutex<[ClientTrust]>([])

  init(_ trust: ClientTrust) {
    current = Published(trust)
  }

  /// Grows by one with each publication. A client that was verified in an earlier generation must
  /// be verified again.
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
    // The entries of a long CRL are small. malloc would keep their memory for more of them.
    if freesLargeCRL { MemoryLimit.returnFreeMemory() }
  }
}
