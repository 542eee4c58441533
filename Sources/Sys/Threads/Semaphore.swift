import Synchronization

/// The limits that HTTP clients and passthrough clients share.
package struct SharedLimits: Sendable {
  package let holds: Semaphore
  package let connectionsPerClient: PerClientSemaphore

  package init(holds: Semaphore, connectionsPerClient: PerClientSemaphore) {
    self.holds = holds
    self.connectionsPerClient = connectionsPerClient
  }
}

/// A counting semaphore that never blocks.
package final class Semaphore: Sendable {
  package let limit: Int
  private let count = Atomic<Int>(0)

  package init(_ limit: Int) {
    self.limit = limit
  }

  package var inUse: Int { count.load(ordering: .relaxed) }

  package func tryAcquire() -> Bool {
    if count.wrappingAdd(1, ordering: .relaxed).newValue <= limit { return true }
    release()
    return false
  }

  package func release() { count.wrappingSubtract(1, ordering: .relaxed) }
}

/// A semaphore for each key. With a limit of 0, it counts nothing and refuses nobody.
package final class KeyedSemaphore<Key: Hashable & Sendable>: Sendable {
  private let limit: Int
  private let counts = Mutex<[Key: Int]>([:])

  package init(_ limit: Int) {
    self.limit = limit
  }

  package var inUse: Int { counts.withLock { $0.values.reduce(0, +) } }

  @specialized(where Key == Int) @specialized(where Key == ClientKey)
  package func tryAcquire(_ key: Key) -> Bool {
    guard limit > 0 else { return true }
    return counts.withLock { counts in
      guard counts[key, default: 0] < limit else { return false }
      counts[key, default: 0] += 1
      return true
    }
  }

  @specialized(where Key == Int) @specialized(where Key == ClientKey)
  package func release(_ key: Key) {
    guard limit > 0 else { return }
    counts.withLock { counts in
      let left = counts[key, default: 0] - 1
      counts[key] = left > 0 ? left : nil
    }
  }
}

package typealias PerClientSemaphore = KeyedSemaphore<ClientKey>

extension PerClientSemaphore {
  package func tryAcquire(_ address: SocketAddress) -> Bool { tryAcquire(ClientKey(address)) }
  package func release(_ address: SocketAddress) { release(ClientKey(address)) }
}

/// What per-client limits apply to: an IPv4 address, or the /64 of an IPv6 address, because one
/// host commonly has a whole /64 (RFC 6177).
package struct ClientKey: Hashable, Sendable {
  private let bits: UInt64
  private let family: SocketAddress.Family

  package init(_ address: SocketAddress) {
    bits = address.high
    family = address.family
  }
}
