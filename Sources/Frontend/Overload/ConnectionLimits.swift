import Serving
import Sys

/// Enforces `FrontendLimits.Capacity` across all workers of one listener.
///
/// The limits per client are off by default, because all clients behind one NAT gateway, or in one
/// IPv6 /64, count as one client.
final class ConnectionLimits: Sendable {
  let slots: ConnectionSlots
  let holds: Semaphore
  let connectionsPerClient: PerClientSemaphore
  let handshakesPerClient: PerClientSemaphore
  let rates: ClientRate
  private let workers: Int

  init(_ capacity: FrontendLimits.Capacity, hasTLS: Bool, _ loops: LoopGroup) {
    slots = loops.slots
    workers = loops.controls.count
    holds = Semaphore(capacity.heldRequests)
    connectionsPerClient = PerClientSemaphore(capacity.connectionsPerClient)
    handshakesPerClient = PerClientSemaphore(capacity.handshakesPerClient)
    // Only the handshake queue uses client classes, so one bucket is enough without TLS.
    rates = hasTLS ? ClientRate() : ClientRate(buckets: 1)
  }

  /// One worker's share of `count`; at least 1.
  func share(of count: Int) -> Int { max(1, count / workers) }
}
