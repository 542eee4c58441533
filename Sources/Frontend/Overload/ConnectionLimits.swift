import Sys
import Synchronization

/// What the workers of one listener have in use, counted against `FrontendLimits.Capacity`.
final class ConnectionLimits: Sendable {
  let slots: Semaphore
  let holds: Semaphore
  let connectionsPerClient: PerClientSemaphore
  let handshakesPerClient: PerClientSemaphore
  let rates: ClientRate
  private let workers: [Wakeup]
  private let saturated = Atomic(false)
  private let wantsEviction = Atomic(false)

  /// - Parameter workers: the wakeup of each.
  init(_ capacity: FrontendLimits.Capacity, hasTLS: Bool, workers: [Wakeup]) {
    slots = Semaphore(capacity.connections)
    holds = Semaphore(capacity.heldRequests)
    connectionsPerClient = PerClientSemaphore(capacity.connectionsPerClient)
    handshakesPerClient = PerClientSemaphore(capacity.handshakesPerClient)
    // Only handshakes are queued by class.
    rates = hasTLS ? ClientRate() : ClientRate(buckets: 1)
    self.workers = workers
  }

  var shared: SharedLimits {
    SharedLimits(slots: slots, holds: holds, connectionsPerClient: connectionsPerClient)
  }

  /// Asks for a slot on behalf of another user of `shared`.
  func requestEviction() {
    wantsEviction.store(true, ordering: .releasing)
    for worker in workers { worker.signal() }
  }

  /// - Parameter evict: false if this worker has nothing to evict. The request then stays for others.
  func serveEvictionRequest(_ evict: () -> Bool) {
    guard wantsEviction.exchange(false, ordering: .acquiringAndReleasing),
      slots.inUse >= slots.limit
    else { return }
    if !evict() { wantsEviction.store(true, ordering: .releasing) }
  }

  /// One worker's share of `count`; at least 1.
  func share(of count: Int) -> Int { max(1, count / max(1, workers.count)) }

  /// New connections wait in the kernel's backlog for a slot.
  var isSaturated: Bool { saturated.load(ordering: .acquiring) }

  /// The kernel reports a new connection to one worker only. If that one has nothing to evict, the
  /// others are woken, so that they try.
  func beginSaturation() {
    if saturated.exchange(true, ordering: .acquiringAndReleasing) { return }
    for worker in workers { worker.signal() }
  }

  func endSaturation() { saturated.store(false, ordering: .releasing) }
}
