import Synchronization
import Sys

/// The connection limit of one `LoopGroup`.
package final class ConnectionSlots: Sendable {
  private let semaphore: Semaphore
  private let parent: ConnectionSlots?
  private let loops: [Wakeup]
  private let saturated = Atomic(false)
  /// When a loop first found nothing to evict. Any loop's eviction clears it.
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

  /// Applies only if the parent's limit is the one that was reached.
  ///
  /// - Returns: whether to wait for that. False if the last request is still pending.
  func requestEvictionByParent() -> Bool {
    guard let parent, inUse < limit else { return false }
    let wasPending = parent.wantsEviction.exchange(true, ordering: .acquiringAndReleasing)
    for loop in parent.loops { loop.signal() }
    return !wasPending
  }

  /// - Parameter evict: false if this loop has nothing to evict. The request then stays for others.
  func serveEvictionRequest(_ evict: () -> Bool) {
    let isRequested = wantsEviction.exchange(false, ordering: .acquiringAndReleasing)
    guard isRequested, inUse >= limit else { return }
    let hasEvicted = evict()
    if !hasEvicted { wantsEviction.store(true, ordering: .releasing) }
  }

  /// New connections wait in the kernel's backlog for a slot.
  package var isSaturated: Bool { saturated.load(ordering: .acquiring) }

  /// The kernel reports a new connection to one loop only. If that one has nothing to evict, the
  /// others are woken, so that they try.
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
