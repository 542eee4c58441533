import Synchronization
import Sys

/// The connection limit of one `LoopGroup`. With a *parent*, each connection also takes one of the
/// parent's slots. That is how relays share the limit of the HTTP client ports.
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

  /// Asks the parent's loops to evict a connection, if only the parent's limit has been reached.
  ///
  /// - Returns: whether to wait for the eviction. False if nothing was asked, or if the previous
  ///   request is still pending.
  func requestEvictionByParent() -> Bool {
    guard let parent, inUse < limit else { return false }
    let wasPending = parent.wantsEviction.exchange(true, ordering: .acquiringAndReleasing)
    for loop in parent.loops { loop.signal() }
    return !wasPending
  }

  /// Evicts a connection if `requestEvictionByParent` has asked for that, and no slot is free yet.
  ///
  /// - Parameter evict: returns false if this loop has nothing to evict. The request then stays
  ///   pending for other loops.
  func serveEvictionRequest(_ evict: () -> Bool) {
    let isRequested = wantsEviction.exchange(false, ordering: .acquiringAndReleasing)
    guard isRequested, inUse >= limit else { return }
    let hasEvicted = evict()
    if !hasEvicted { wantsEviction.store(true, ordering: .releasing) }
  }

  /// New connections wait in the kernel's backlog for a slot.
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
