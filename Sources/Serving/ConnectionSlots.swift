import Synchronization
import Sys

/// The connection limit of one `LoopGroup`.
///
/// Relays have their own limit, and also count against the limit of the HTTP client ports. For
/// that, the passthrough port's instance has the HTTP ports' instance as its `parent`.
package final class ConnectionSlots: Sendable {
  private let semaphore: Semaphore
  private let parent: ConnectionSlots?
  private let loops: [Wakeup]
  private let saturated = Atomic(false)
  /// When a loop first found nothing to evict. An eviction by any loop resets it to nil.
  private let fullSince = Mutex<MonotonicTime?>(nil)
  private let wantsEviction = Atomic(false)

  init(_ limit: Int, within parent: ConnectionSlots?, loops: [Wakeup]) {
    semaphore = Semaphore(limit)
    self.parent = parent
    self.loops = loops
  }

  package var limit: Int { semaphore.limit }
  package var inUse: Int { semaphore.inUse }

  func tryAcquire() -> Bool {
    let hasOwnSlot = semaphore.tryAcquire()
    guard hasOwnSlot, let parent else { return hasOwnSlot }
    let hasParentSlot = parent.tryAcquire()
    if !hasParentSlot { semaphore.release() }
    return hasParentSlot
  }

  func release() {
    parent?.release()
    semaphore.release()
  }

  /// Asks the HTTP workers (the loops of `parent`) to evict a connection, so that a relay can have
  /// its slot. It asks only if the passthrough port is below its own limit.
  ///
  /// - Returns: whether to wait for the eviction. False if nothing was asked, or if the previous
  ///   request is still pending.
  func requestEvictionByParent() -> Bool {
    guard let parent, inUse < limit else { return false }
    let wasPending = parent.wantsEviction.exchange(true, ordering: .acquiringAndReleasing)
    for loop in parent.loops { loop.signal() }
    return !wasPending
  }

  /// Evicts a connection if the passthrough port has asked for a slot (`requestEvictionByParent`),
  /// and no slot is free yet.
  ///
  /// - Parameter evict: returns false if this loop has nothing to evict. The request then stays
  ///   pending for other loops.
  func serveEvictionRequest(_ evict: () -> Bool) {
    let isRequested = wantsEviction.exchange(false, ordering: .acquiringAndReleasing)
    guard isRequested, inUse >= limit else { return }
    let hasEvicted = evict()
    if !hasEvicted { wantsEviction.store(true, ordering: .releasing) }
  }

  /// Whether new connections are waiting in the kernel's backlog for a slot.
  package var isSaturated: Bool { saturated.load(ordering: .acquiring) }

  /// Sets `isSaturated` and wakes all loops, so that each tries to evict. The kernel reports a new
  /// connection to one loop only, which may have nothing to evict.
  package func beginSaturation() {
    let wasSaturated = saturated.exchange(true, ordering: .acquiringAndReleasing)
    if wasSaturated { return }
    for loop in loops { loop.signal() }
  }

  func endSaturation() {
    saturated.store(false, ordering: .releasing)
    fullSince.withLock { $0 = nil }
  }

  func noteEviction() { fullSince.withLock { $0 = nil } }

  /// - Returns: for how long no loop has been able to evict a connection.
  func noteFailedEviction(now: MonotonicTime) -> Duration {
    fullSince.withLock { fullSince in
      let start = fullSince ?? now
      fullSince = start
      return now - start
    }
  }
}
