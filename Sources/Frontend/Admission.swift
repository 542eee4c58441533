package import Sys
import Synchronization

/// Limits the number of connections and of held requests, and those of each client. Workers that
/// serve the same listeners share one. `Connection.close` gives back every count exactly once.
final class Admission: Sendable {
  private let placesMax: Int
  private let heldMax: Int
  private let wakeups: [Wakeup]
  private let places = Atomic<Int>(0)
  private let held = Atomic<Int>(0)
  /// A worker asks the others to close a connection.
  private let isRoomRequested = Atomic(false)
  /// `fullSince` in nanoseconds; 0 for nil.
  private let fullSinceNanoseconds = Atomic<Int64>(0)
  /// Limits the connections of each client.
  let connections: ClientLimit
  /// Limits the TLS handshakes of each client that are not finished.
  let handshakes: ClientLimit
  let healthCheckers = HealthCheckers()
  /// The workers and the kernel's filter tell clients apart by these.
  let hashes = AddressHashes()
  /// One for all workers. Each would see only its share of a busy client, and take it for modest.
  let demands: Mutex<DemandCounter>

  /// - Parameter wakeups: one for each worker.
  init(_ limits: FrontendLimits, wakeups: [Wakeup]) {
    placesMax = limits.connectionsMax
    heldMax = limits.heldMax
    connections = ClientLimit(limits.connectionsPerAddressMax)
    handshakes = ClientLimit(limits.handshakesPerAddressMax)
    demands = Mutex(DemandCounter(hashes, workers: wakeups.count, now: .zero))
    self.wakeups = wakeups
  }

  /// The demand of a client, without another connection.
  func demand(of client: SocketAddress) -> Demand { demands.withLock { $0.demand(of: client) } }

  /// About how many clients are busy.
  var busyCount: Int { demands.withLock { $0.busyCount } }

  // MARK: Connections

  /// The places of one worker, if all have as many; at least 1.
  var placesForEachWorker: Int { max(1, placesMax / wakeups.count) }

  /// Takes a place for a connection; false where none is free.
  func takePlace() -> Bool { take(places, of: placesMax) }

  func giveBackPlace() {
    places.wrappingSubtract(1, ordering: .relaxed)
  }

  /// Asks all workers to close a connection, because the calling worker has none that it can close.
  func askForRoom(now: MonotonicTime) {
    _ = fullSinceNanoseconds.compareExchange(
      expected: 0, desired: now.nanoseconds, ordering: .relaxed)
    returnRoomRequest()
    for wakeup in wakeups { wakeup.signal() }
  }

  /// Whether a worker asks for room. If so, the caller must make room or return the request.
  func takeRoomRequest() -> Bool {
    isRoomRequested.exchange(false, ordering: .acquiringAndReleasing)
  }

  /// Leaves the request to the other workers, which `askForRoom` has woken.
  func returnRoomRequest() {
    isRoomRequested.store(true, ordering: .releasing)
  }

  /// Since when new connections have waited for room without a break; nil where none does.
  @inline(__always)
  var fullSince: MonotonicTime? {
    let since = fullSinceNanoseconds.load(ordering: .relaxed)
    return since == 0 ? nil : MonotonicTime(nanoseconds: since)
  }

  /// Nobody waits for room any more.
  func withdrawRoomRequest() {
    fullSinceNanoseconds.store(0, ordering: .relaxed)
    _ = takeRoomRequest()
  }

  /// One worker's share of `count`, rounded up.
  func share(of count: Int) -> Int { (count + wakeups.count - 1) / wakeups.count }

  // MARK: Clients

  /// The unit that connections are counted for: an IPv4 address, or the /64 of an IPv6 address,
  /// because one host commonly has a whole /64 (RFC 4291 §2.5.4, RFC 6177).
  struct Client: Hashable {
    private let bits: UInt64
    private let family: SocketAddress.Family

    init(_ address: SocketAddress) {
      bits = address.high
      family = address.family
    }

    /// One of its addresses.
    var address: SocketAddress {
      switch family {
      case .ipv4: SocketAddress(ipv4: UInt32(bits >> 32), port: 0)
      case .ipv6: SocketAddress(ipv6High: bits, low: 0, port: 0)
      case .unix: .unix
      }
    }
  }

  /// Counts something for each client, up to a limit.
  final class ClientLimit: Sendable {
    private let countMax: Int
    /// Empty where there is no limit.
    private let counts = Mutex<[Client: Int]>([:])

    /// - Parameter countMax: 0 where there is no limit.
    fileprivate init(_ countMax: Int) {
      self.countMax = countMax
    }

    /// Counts one for the client at `address`; false where it has as many as it may.
    func take(_ address: SocketAddress) -> Bool {
      guard countMax > 0 else { return true }
      let client = Client(address)
      return counts.withLock { counts in
        let count = counts[client, default: 0]
        guard count < countMax else { return false }
        counts[client] = count + 1
        return true
      }
    }

    /// Undoes one `take` that returned true.
    func giveBack(_ address: SocketAddress) {
      guard countMax > 0 else { return }
      let client = Client(address)
      counts.withLock { counts in
        let left = counts[client, default: 0] - 1
        counts[client] = left > 0 ? left : nil
      }
    }

    /// The sum over all clients; 0 where there is no limit.
    var total: Int { counts.withLock { $0.values.reduce(0, +) } }
  }

  // MARK: Held requests

  /// Whether a request can probably be held. Only `takeHold` makes sure.
  var hasHoldLeft: Bool { held.load(ordering: .relaxed) < heldMax }

  /// How many requests one worker may hold whose clients have finished sending: together at most a
  /// quarter, but one for each worker.
  var holdsForLeftOfEachWorker: Int { max(1, heldMax / 4 / wakeups.count) }

  /// Takes a place for a held request; false where none is free.
  func takeHold() -> Bool { take(held, of: heldMax) }

  func giveBackHold() {
    held.wrappingSubtract(1, ordering: .relaxed)
  }

  private func take(_ count: borrowing Atomic<Int>, of limit: Int) -> Bool {
    if count.wrappingAdd(1, ordering: .relaxed).newValue <= limit { return true }
    count.wrappingSubtract(1, ordering: .relaxed)
    return false
  }

  // MARK: For the simulation, which checks these counts after each step

  var placesTaken: Int { places.load(ordering: .relaxed) }
  var holdsTaken: Int { held.load(ordering: .relaxed) }
}

/// How many connections are permitted at the same time, and why.
package struct ConnectionLimit: Equatable, Sendable {
  /// The memory limit never gives fewer connections than this. A machine without room for them has
  /// no room for this program.
  static let leastByMemory = 64

  /// The most connections at the same time.
  package let connections: Int
  /// What set the limit: `--max-connections`, `RLIMIT_NOFILE`, or the `source` of the memory limit.
  package let source: String
  /// How many connections fit into half of the memory if each takes the most it can; nil where the
  /// memory is not known.
  package let byMemory: Int?
  private let memoryBytes: UInt64?

  /// Takes `asked`, or else the lower of the limits that descriptors and memory set.
  ///
  /// Half of the memory is for connections at their largest. The other half is for everything else:
  /// the program, other processes, memory that malloc does not return, and files.
  ///
  /// - Parameters:
  ///   - descriptors: how many the process has left for connections; at least 1.
  ///   - memory: nil where it is not known.
  ///   - bytesEach: the most memory that one connection can take; more than 0.
  ///   - asked: what the operator wants, at most `descriptors`; nil for the default.
  package init(descriptors: Int, memory: MemoryLimit?, bytesEach: Int, asked: Int?) {
    let byMemory = memory.map { Int(clamping: $0.bytes / 2 / UInt64(bytesEach)) }
    self.byMemory = byMemory
    memoryBytes = memory?.bytes
    if let asked {
      (connections, source) = (asked, "--max-connections")
    } else if let memory, let byMemory, max(Self.leastByMemory, byMemory) < descriptors {
      (connections, source) = (max(Self.leastByMemory, byMemory), memory.source)
    } else {
      (connections, source) = (descriptors, "RLIMIT_NOFILE")
    }
  }

  /// How many arenas malloc may have; nil for one for each thread.
  ///
  /// Each keeps its own peak until `MemoryReturn` looks, and any worker may have had all places. In
  /// a small container on a large machine, these peaks together would be more than the memory.
  package func arenasMax(workers: Int) -> Int? {
    guard workers > 3, let memoryBytes else { return nil }
    let arenas = max(2, Int(memoryBytes >> 28))
    return arenas < workers ? arenas : nil
  }

  /// The connections would not fit into half of the memory if each took the most it can.
  package var exceedsMemory: Bool { byMemory.map { connections > $0 } ?? false }
}
