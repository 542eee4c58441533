import Synchronization

/// The limits that redirects and the passthrough port count against together.
package struct SharedLimits: Sendable {
  package let slots: Semaphore
  package let holds: Semaphore
  package let connectionsPerClient: PerClientSemaphore

  package init(slots: Semaphore, holds: Semaphore, connectionsPerClient: PerClientSemaphore) {
    self.slots = slots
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

/// A semaphore for each client. With a limit of 0, it counts nothing and refuses nobody.
package final class PerClientSemaphore: Sendable {
  private let limit: Int
  private let counts = Mutex<[ClientKey: Int]>([:])

  package init(_ limit: Int) {
    self.limit = limit
  }

  package var inUse: Int { counts.withLock { $0.values.reduce(0, +) } }

  package func tryAcquire(_ address: SocketAddress) -> Bool {
    guard limit > 0 else { return true }
    let client = ClientKey(address)
    return counts.withLock { counts in
      guard counts[client, default: 0] < limit else { return false }
      counts[client, default: 0] += 1
      return true
    }
  }

  package func release(_ address: SocketAddress) {
    guard limit > 0 else { return }
    let client = ClientKey(address)
    counts.withLock { counts in
      let left = counts[client, default: 0] - 1
      counts[client] = left > 0 ? left : nil
    }
  }
}

/// What per-client limits apply to: an IPv4 address, or the /64 of an IPv6 address, because one
/// host commonly has a whole /64 (RFC 6177).
package struct ClientKey: Hashable {
  private let bits: UInt64
  private let family: SocketAddress.Family

  package init(_ address: SocketAddress) {
    bits = address.high
    family = address.family
  }
}
