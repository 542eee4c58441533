import Sys

/// Leaves the excess of a storm of new connections in the kernel.
///
/// If for a second the worker cannot begin as many TLS handshakes as connections arrive, it makes
/// the kernel drop some of the busy clients' new connections. Somewhat more than it can serve still
/// arrive (`arrivalsPerHandshake`), so it never waits for work. The kernel of a dropped client
/// tries again after a second; other clients notice nothing. To accept a connection and to close it
/// again would cost an eighth of a handshake with a P-256 key.
struct StormGate {
  fileprivate static let interval: Duration = .milliseconds(100)
  /// A shorter storm is served from the queue.
  fileprivate static let firstInterval: Duration = .seconds(1)
  /// Handshakes that clients ask for, for each one that is begun. With fewer, those that wait are
  /// served too, late; with more, closing them takes too much time.
  private static let arrivalsPerHandshake = 1.55
  /// Wide enough for a shared core, whose speed changes by a third from second to second.
  private static let toleratedArrivals = 1.15...2.25
  /// Two seconds: one in which dropped clients try again, and one in which their count fades.
  private static let steadyUpdatesAfterRise = 20
  /// How much an update leaves of the counts.
  private static let keptShare = 0.85
  /// Even the worst storm leaves a few, so that its end is noticed.
  private static let leastPassing = 0.02
  /// Every seventh handshake is of a busy client, if there is one. So many of theirs pass, too.
  static let turnsForEachBusy = 7
  /// Fewer addresses may be load balancers that hide their clients. Their health checks come from
  /// the same addresses, and must not be dropped.
  fileprivate static let leastClients = 16

  /// The share of the busy clients' connections that may pass; 1 without a storm.
  fileprivate(set) var passing = 1.0
  /// Handshakes that clients have asked for, most of them within the last second: those of busy
  /// clients, and all others.
  var asked = (busy: 0.0, others: 0.0)
  /// Handshakes begun in the same time.
  var begun = 0.0
  /// For so many more updates the share does not fall. After a rise, those who were dropped in the
  /// seconds before come all at once; to take them for more load would undo the rise each time.
  private var steadyUpdates = 0
  fileprivate var nextUpdate: MonotonicTime?
  /// What the last filter was made from. The kernel takes a millisecond to compile one.
  fileprivate var installed: (passing: Double, busy: [[Bool]]) = (1, [])

  /// How many milliseconds the worker may sleep before the next update; -1: no limit.
  func sleepMilliseconds(now: MonotonicTime) -> Int32 {
    guard passing < 1, let nextUpdate else { return -1 }
    return (nextUpdate - now).pollMilliseconds
  }

  /// Counts a handshake that a client asks for.
  mutating func add(_ demand: Demand) {
    if demand.isBusy { asked.busy += 1 } else { asked.others += 1 }
  }

  /// Forgets what was counted before the storm.
  mutating func begin() {
    asked = (0, 0)
    begun = 0
    steadyUpdates = 0
  }

  /// Adapts the share to what was asked for and begun. It changes only if it has to: a connection
  /// that was dropped passes late if the share rises, and then keeps out one that has not waited.
  ///
  /// - Parameter isCrowded: handshakes wait. If none does, the worker could serve more.
  mutating func adapt(isCrowded: Bool) {
    defer {
      asked = (Self.keptShare * asked.busy, Self.keptShare * asked.others)
      begun *= Self.keptShare
      steadyUpdates = max(0, steadyUpdates - 1)
    }
    guard isCrowded, asked.busy >= 1 else {
      passing = min(1, 2 * passing)
      return
    }
    let load = (asked.busy + asked.others) / max(1, begun)
    if Self.toleratedArrivals.contains(load) { return }
    // What others ask for cannot be changed.
    let served = Self.arrivalsPerHandshake * begun
    let room = max(served / Double(Self.turnsForEachBusy), served - asked.others)
    let next = min(1, max(Self.leastPassing, passing * room / asked.busy))
    if next < passing, steadyUpdates > 0 { return }
    if next > passing { steadyUpdates = Self.steadyUpdatesAfterRise }
    asked.busy *= next / passing
    passing = next
  }
}

extension Worker {
  /// Adapts the kernel's filter during a storm, ten times a second.
  func updateGate() {
    if acceptor.isStopped { return }
    let isClosing = handshakes.gate.passing < 1
    guard isClosing || handshakes.isCrowded else {
      handshakes.gate.nextUpdate = nil
      return
    }
    if let next = handshakes.gate.nextUpdate, now < next {
      // The first half second does not count: busy clients are not known as such yet.
      if next - now > StormGate.firstInterval / 2 { handshakes.gate.begin() }
      return
    }
    if handshakes.gate.nextUpdate == nil {
      handshakes.gate.begin()
      handshakes.gate.nextUpdate = now + StormGate.firstInterval
    } else {
      handshakes.gate.adapt(isCrowded: connections.count(.waiting) > 0)
      handshakes.gate.nextUpdate = now + StormGate.interval
      filterSegments(hadFilter: isClosing)
    }
  }

  /// Removes the filter, if this worker has installed one.
  func openGate() {
    if handshakes.gate.passing == 1 { return }
    handshakes.gate.passing = 1
    filterSegments(hadFilter: true)
  }

  /// - Parameter hadFilter: this worker has installed a filter before. The workers share their
  ///   listeners, and only one of them controls the filter.
  private func filterSegments(hadFilter: Bool) {
    let passing = handshakes.gate.passing
    let sockets = listeners.filter { $0.isTLS && $0.proxyProtocol.isOff }.map(\.socket)
    let demands = handshakes.demands
    let isWide = demands.busyCount >= StormGate.leastClients
    if passing < 1, isWide, !sockets.isEmpty, hadFilter || state.takeFilter() {
      let busy = demands.busy
      if hadFilter, handshakes.gate.installed == (passing, busy) { return }
      handshakes.gate.installed = (passing, busy)
      let filter = SegmentFilter(demands.hashes, busy: busy, passing: passing)
      state.busyConnectionWeight = 1 / passing
      if sockets.allSatisfy({ filter.install(on: $0) }) { return }
    } else if !hadFilter {
      handshakes.gate.passing = 1
      return
    }
    for socket in sockets { SegmentFilter.remove(from: socket.number) }
    handshakes.gate.passing = 1
    state.busyConnectionWeight = 0
  }
}
