import Sys

/// How many connections a client has opened lately, compared with what a single host needs. Each
/// worker judges by itself.
enum Demand: Int32, CaseIterable {
  /// Up to 3 in about two seconds: most clients, and health checks.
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

  fileprivate static let highCount: UInt16 = 16
}

/// Counts the new connections of each client. The counts are halved each second, so that they fade.
///
/// This is a count-min sketch (Cormode and Muthukrishnan 2005): a client has three counters, which
/// it shares with others by chance, and its count is the lowest of them.
struct DemandCounter {
  private static let halving: Duration = .seconds(1)

  let hashes = AddressHashes()
  private var rows = [[UInt16]](
    repeating: [UInt16](repeating: 0, count: AddressHashes.valueCount),
    count: AddressHashes.count)
  private var nextHalving: MonotonicTime

  init(now: MonotonicTime) {
    nextHalving = now + Self.halving
  }

  /// Counts a connection, and returns the client's demand with it.
  ///
  /// - Parameter weight: how many connections this one stands for if the client is busy, because
  ///   the kernel has dropped the others.
  mutating func add(_ address: SocketAddress, weight: Int, now: MonotonicTime) -> Demand {
    if now >= nextHalving { fade(now) }
    var before = UInt16.max
    for row in rows.indices { before = min(before, rows[row][hashes.hash(row, of: address)]) }
    let added = before < Demand.highCount ? 1 : UInt16(clamping: max(1, weight))
    let total = UInt16(clamping: Int(before) + Int(added))
    for row in rows.indices {
      let place = hashes.hash(row, of: address)
      rows[row][place] = max(rows[row][place], total)
    }
    return Demand(count: total)
  }

  /// For each hash, whether clients with this value have a high demand.
  var busy: [[Bool]] { rows.map { row in row.map { $0 >= Demand.highCount } } }

  /// About how many clients have a high demand.
  var busyCount: Int { rows.map { row in row.count { $0 >= Demand.highCount } }.min() ?? 0 }

  private mutating func fade(_ now: MonotonicTime) {
    let seconds = 1 + (now - nextHalving).components.seconds
    nextHalving = nextHalving + .seconds(seconds)
    // After 15 seconds, at most one is left of any count.
    let shift = UInt16(min(15, seconds))
    for row in rows.indices {
      var counts = rows[row].mutableSpan
      for place in counts.indices { counts[place] &>>= shift }
    }
  }
}
