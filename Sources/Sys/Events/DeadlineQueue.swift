/// The deadlines of many connections, one for each connection slot: a hashed timing wheel (Varghese
/// and Lauck 1987, scheme 6).
///
/// To set, move or clear a deadline takes a few stores, and never allocates once the queue has
/// grown to the largest slot. A deadline fires in the tick after it is due: up to
/// `tickMilliseconds` late, never early.
package final class DeadlineQueue {
  /// The wheel's resolution. It is precise enough, because the flags for connection timeouts
  /// default to 1 s or more, and accept no less than 50 ms.
  package static let tickMilliseconds: Int64 = 32
  private static let bucketCount = 1024
  private static let nothing: Int32 = -1

  private struct Entry {
    /// The tick in which the deadline fires; 0 if none is set.
    var tick: Int64 = 0
    var previous: Int32 = DeadlineQueue.nothing
    var next: Int32 = DeadlineQueue.nothing
  }

  private var entries: [Entry] = []
  private var buckets = [Int32](repeating: DeadlineQueue.nothing, count: DeadlineQueue.bucketCount)
  /// All ticks up to and including this one have been checked.
  private var currentTick: Int64
  private var setCount = 0
  /// Where the search for the next occupied bucket begins: all buckets between `currentTick` and
  /// this tick are empty.
  private var nextTick: Int64 = 0

  /// - Parameter now: deadlines before this time fire in the next tick.
  package init(now: MonotonicTime) {
    currentTick = Self.tick(of: now)
  }

  package var count: Int { setCount }

  package func isSet(_ slot: Int) -> Bool { slot < entries.count && entries[slot].tick != 0 }

  /// Sets or moves the deadline of `slot` (0 or more).
  package func set(_ slot: Int, at time: MonotonicTime) {
    while entries.count <= slot { entries.append(Entry()) }
    let tick = max(Self.tick(of: time) + 1, currentTick + 1)
    if entries[slot].tick == tick { return }
    clear(slot)
    let bucket = Self.bucket(of: tick)
    let first = buckets[bucket]
    entries[slot] = Entry(tick: tick, previous: Self.nothing, next: first)
    if first != Self.nothing { entries[Int(first)].previous = Int32(slot) }
    buckets[bucket] = Int32(slot)
    setCount += 1
    nextTick = min(nextTick, currentTick + 1 + (tick - currentTick - 1) % Int64(Self.bucketCount))
  }

  package func clear(_ slot: Int) {
    guard slot < entries.count, entries[slot].tick != 0 else { return }
    let entry = entries[slot]
    if entry.previous == Self.nothing {
      buckets[Self.bucket(of: entry.tick)] = entry.next
    } else {
      entries[Int(entry.previous)].next = entry.next
    }
    if entry.next != Self.nothing { entries[Int(entry.next)].previous = entry.previous }
    entries[slot] = Entry()
    setCount -= 1
  }

  package func expire(now: MonotonicTime, into due: inout [Int]) {
    let target = Self.tick(of: now)
    if count == 0 {
      currentTick = max(currentTick, target)
      return
    }
    // Visit at most one full turn of the wheel, even after a long sleep. That covers every bucket.
    let first = max(currentTick + 1, target - Int64(Self.bucketCount) + 1)
    guard first <= target else { return }
    for tick in first...target {
      var slot = buckets[Self.bucket(of: tick)]
      while slot != Self.nothing {
        let entry = entries[Int(slot)]
        if entry.tick <= target {
          clear(Int(slot))
          due.append(Int(slot))
        }
        slot = entry.next
      }
    }
    currentTick = target
  }

  /// How long a poller may sleep, in milliseconds: until the next occupied bucket, which is never
  /// later than the next deadline; -1 if no deadline is set.
  package func sleepMilliseconds(now: MonotonicTime) -> Int32 {
    guard count > 0 else { return -1 }
    // The loop ends, because a bucket is occupied and the wheel wraps after `bucketCount` ticks.
    nextTick = max(nextTick, currentTick + 1)
    while buckets[Self.bucket(of: nextTick)] == Self.nothing { nextTick += 1 }
    let wait = nextTick * Self.tickMilliseconds - now.nanoseconds / 1_000_000
    return Int32(clamping: max(wait, 0))
  }

  private static func tick(of time: MonotonicTime) -> Int64 {
    time.nanoseconds / (tickMilliseconds * 1_000_000)
  }

  private static func bucket(of tick: Int64) -> Int {
    Int(truncatingIfNeeded: tick) & (bucketCount - 1)
  }
}
