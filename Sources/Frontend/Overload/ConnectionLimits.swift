import Sys
import Synchronization

/// What the workers of one listener have in use, counted against `FrontendLimits.Capacity`.
final class ConnectionLimits: Sendable {
  let slots: Semaphore
  let holds: Semaphore
  let connectionsPerClient: PerClient
  let handshakesPerClient: PerClient
  let rates: ClientRate
  private let workers: [Wakeup]
  private let saturated = Atomic(false)

  /// - Parameter workers: the wakeup of each.
  init(_ capacity: FrontendLimits.Capacity, hasTLS: Bool, workers: [Wakeup]) {
    slots = Semaphore(capacity.connections)
    holds = Semaphore(capacity.heldRequests)
    connectionsPerClient = PerClient(capacity.connectionsPerClient)
    handshakesPerClient = PerClient(capacity.handshakesPerClient)
    // Only handshakes are queued by class.
    rates = hasTLS ? ClientRate() : ClientRate(buckets: 1)
    self.workers = workers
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

  /// A counting semaphore that never blocks.
  final class Semaphore: Sendable {
    let limit: Int
    private let count = Atomic<Int>(0)

    fileprivate init(_ limit: Int) {
      self.limit = limit
    }

    var inUse: Int { count.load(ordering: .relaxed) }

    func tryAcquire() -> Bool {
      if count.wrappingAdd(1, ordering: .relaxed).newValue <= limit { return true }
      release()
      return false
    }

    func release() { count.wrappingSubtract(1, ordering: .relaxed) }
  }

  /// A semaphore for each client. With a limit of 0, it counts nothing and refuses nobody.
  final class PerClient: Sendable {
    private let limit: Int
    private let counts = Mutex<[ClientKey: Int]>([:])

    fileprivate init(_ limit: Int) {
      self.limit = limit
    }

    var inUse: Int { counts.withLock { $0.values.reduce(0, +) } }

    func tryAcquire(_ address: SocketAddress) -> Bool {
      guard limit > 0 else { return true }
      let client = ClientKey(address)
      return counts.withLock { counts in
        guard counts[client, default: 0] < limit else { return false }
        counts[client, default: 0] += 1
        return true
      }
    }

    func release(_ address: SocketAddress) {
      guard limit > 0 else { return }
      let client = ClientKey(address)
      counts.withLock { counts in
        let left = counts[client, default: 0] - 1
        counts[client] = left > 0 ? left : nil
      }
    }
  }
}
