import Sys
import Synchronization

/// How many connections a client has opened lately, compared with what a single host needs. Each
/// worker judges by itself.
enum Demand: Int32, CaseIterable {
  /// As few as `low`, and the client is one of the `HealthCheckers`.
  case checking
  /// Up to 3 in about two seconds: most clients.
  case low
  /// Up to 15.
  case raised
  /// Up to 63.
  case high
  /// More.
  case extreme

  fileprivate init(count: UInt16) {
    switch count {
    case ..<4: self = .low
    case ..<Self.highCount: self = .raised
    case ..<64: self = .high
    default: self = .extreme
    }
  }

  /// During a storm, the kernel may drop some of the client's connections.
  var isBusy: Bool { self == .high || self == .extreme }

  /// The client opens no more connections than a single host needs.
  var isModest: Bool { self == .checking || self == .low }

  fileprivate static let highCount: UInt16 = 16
}

/// The clients that have lately asked for health, or have connected and left without a request, as
/// the nodes of a load balancer do. Workers share them, because the next check may come to any one.
///
/// In a storm from thousands of addresses, each has as little demand as a load balancer. Nothing
/// else tells its checks from the others before the handshake, and if they fail, it takes this
/// server away, and leaves the storm to the rest.
final class HealthCheckers: Sendable {
  /// Nobody is replaced, so that strangers cannot push a load balancer out.
  static let countMax = 256
  /// So many of them may only have begun TLS, and left. Some checks do that, but also the spare
  /// connections of ordinary clients, and those that give up in a storm.
  static let doubtfulMax = 64
  /// Twice the longest interval between two checks that an AWS load balancer can have.
  static let memory: Duration = .seconds(600)

  private struct Known {
    /// When each is forgotten.
    var ends: [Admission.Client: MonotonicTime] = [:]
    var doubtful: Set<Admission.Client> = []
    /// Those that have come again.
    var regular: Set<Admission.Client> = []
    /// None is forgotten before this time.
    var first = MonotonicTime.zero
  }

  private let known = Mutex(Known())

  /// Remembers a client for `memory`, if there is room.
  ///
  /// - Parameter isDoubtful: see `doubtfulMax`.
  func add(_ address: SocketAddress, isDoubtful: Bool = false, now: MonotonicTime) {
    let client = Admission.Client(address)
    known.withLock { known in
      if now >= known.first {
        known.ends = known.ends.filter { now < $0.value }
        known.doubtful.formIntersection(known.ends.keys)
        known.regular.formIntersection(known.ends.keys)
        known.first = known.ends.values.min() ?? now + Self.memory
      }
      if known.ends[client] == nil {
        if known.ends.count == Self.countMax { return }
        if isDoubtful, known.doubtful.count == Self.doubtfulMax { return }
        if isDoubtful { known.doubtful.insert(client) }
      } else {
        if !isDoubtful { known.doubtful.remove(client) }
        known.regular.insert(client)
      }
      known.ends[client] = now + Self.memory
    }
  }

  func contains(_ address: SocketAddress, now: MonotonicTime) -> Bool {
    known.withLock { $0.ends[Admission.Client(address)] }.map { now < $0 } ?? false
  }

  /// An address of each that has checked more than once. A scanner is no sign that the load
  /// balancer is known: some checks never complete their connection, and cannot be seen.
  func regular(now: MonotonicTime) -> [SocketAddress] {
    known.withLock { known in known.regular.filter { now < known.ends[$0] ?? now }.map(\.address) }
  }

  /// An address of each.
  func all(now: MonotonicTime) -> Set<SocketAddress> {
    known.withLock { Set($0.ends.filter { now < $0.value }.keys.map(\.address)) }
  }
}

/// Counts the new connections of each client. The counts fade to half within a second.
///
/// This is a count-min sketch (Cormode and Muthukrishnan 2005): a client has three counters, which
/// it shares with others by chance, and its count is the lowest of them.
struct DemandCounter {
  /// In this time the counts lose a sixteenth. With large steps, steady clients would change their
  /// demand back and forth, all at once, and their old handshakes would come before their new ones.
  private static let fadeStep: Duration = .milliseconds(90)
  /// After so many steps, nothing is left of any count.
  private static let fadesMax = 172
  /// What one connection adds to a counter.
  private static let unit: UInt16 = 32
  private static let busyLevel = Demand.highCount * unit

  private let hashes: AddressHashes
  /// Each doubles the counters.
  private let extraBits: Int
  private var rows: [[UInt16]]
  /// How many counters of each row are at `busyLevel`.
  private var busyCounts = [Int](repeating: 0, count: AddressHashes.count)
  private var nextFade: MonotonicTime

  /// - Parameter workers: each, up to sixteen, adds the counters for 12,000 connections a second.
  init(_ hashes: AddressHashes, workers: Int = 1, now: MonotonicTime) {
    self.hashes = hashes
    extraBits = [1, 2, 4, 8].count { $0 < workers }
    let row = [UInt16](repeating: 0, count: AddressHashes.valueCount << extraBits)
    rows = Array(repeating: row, count: AddressHashes.count)
    nextFade = now + Self.fadeStep
  }

  /// Counts a connection, and returns the client's demand with it.
  ///
  /// - Parameter weight: how many connections this one stands for if the client is busy, because
  ///   the kernel has dropped the others.
  mutating func add(_ address: SocketAddress, weight: Double, now: MonotonicTime) -> Demand {
    if now >= nextFade { fade(now) }
    let before = count(of: address)
    let added = Double(Self.unit) * (before < Self.busyLevel ? 1 : max(1, weight))
    let total = UInt16(min(Double(UInt16.max), Double(before) + added))
    for row in rows.indices {
      let place = place(row, address)
      if total >= Self.busyLevel, rows[row][place] < Self.busyLevel { busyCounts[row] += 1 }
      rows[row][place] = max(rows[row][place], total)
    }
    return Demand(count: total / Self.unit)
  }

  /// The client's demand, as of the last `add` for any client.
  func demand(of address: SocketAddress) -> Demand { Demand(count: count(of: address) / Self.unit) }

  private func count(of address: SocketAddress) -> UInt16 {
    rows.indices.reduce(.max) { min($0, rows[$1][place($1, address)]) }
  }

  private func place(_ row: Int, _ address: SocketAddress) -> Int {
    hashes.hash(row, of: address, extraBits: extraBits)
  }

  /// For each hash, whether clients with this value have a high demand.
  var busy: [[Bool]] {
    rows.map { row in
      var busy = [Bool](repeating: false, count: AddressHashes.valueCount)
      for place in row.indices where row[place] >= Self.busyLevel {
        busy[place >> extraBits] = true
      }
      return busy
    }
  }

  /// About how many clients have a high demand.
  var busyCount: Int { busyCounts.min() ?? 0 }

  private mutating func fade(_ now: MonotonicTime) {
    let steps = 1 + Int((now - nextFade) / Self.fadeStep)
    nextFade = nextFade + Self.fadeStep * steps
    // In parts of 65,536.
    let kept = (0..<min(steps, Self.fadesMax)).reduce(UInt32(1 << 16)) { kept, _ in kept * 15 / 16 }
    for row in rows.indices {
      var counts = rows[row].mutableSpan
      for place in counts.indices {
        counts[place] = UInt16(truncatingIfNeeded: (UInt32(counts[place]) &* kept) >> 16)
      }
    }
    for row in rows.indices where busyCounts[row] > 0 {
      busyCounts[row] = rows[row].count { $0 >= Self.busyLevel }
    }
  }
}
