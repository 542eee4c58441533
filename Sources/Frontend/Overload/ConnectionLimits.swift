import Serving
import Sys

/// What the workers of one listener have in use, counted against `FrontendLimits.Capacity`.
///
/// Clients behind one NAT gateway, or in one IPv6 /64, share the limits for each address. That is
/// why those limits are off by default.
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
