import Sys

/// Leaves the excess of a storm of new connections in the kernel.
///
/// If for a second the worker cannot begin as many TLS handshakes as connections arrive, it makes
/// the kernel drop some of the busy clients' new connections; if the other clients alone are too
/// many, also some of theirs. Somewhat more than it can serve still arrive
/// (`arrivalsPerHandshake`), so it never waits for work. The kernel of a dropped client tries again
/// after a second. To accept a connection and to close it again would cost a tenth of a handshake
/// with a P-256 key.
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

  /// The new connections of one kind of client.
  struct Lane {
    /// The share that may pass; 1 without a storm.
    fileprivate(set) var passing = 1.0
    /// Handshakes that were asked for, most of them within the last second.
    var asked = 0.0
    /// For so many more updates the share does not fall. After a rise, those who were dropped in
    /// the seconds before come all at once; to take them for more load would undo the rise.
    fileprivate var steadyUpdates = 0

    /// What would have been asked for if all had passed.
    fileprivate var offered: Double { asked / passing }

    /// Lets so many pass that about `room` handshakes are asked for.
    fileprivate mutating func fit(into room: Double) {
      let next = offered > room ? max(StormGate.leastPassing, room / offered) : 1
      if next < passing, steadyUpdates > 0 { return }
      if next > passing { steadyUpdates = StormGate.steadyUpdatesAfterRise }
      letPass(next)
    }

    fileprivate mutating func letPass(_ share: Double) {
      asked *= share / passing
      passing = share
    }

    fileprivate mutating func widen() { passing = min(1, 2 * passing) }

    fileprivate mutating func fade() {
      asked *= StormGate.keptShare
      steadyUpdates = max(0, steadyUpdates - 1)
    }
  }

  var busy = Lane()
  var others = Lane()
  /// Handshakes begun in the same time as those of the lanes were asked for.
  var begun = 0.0
  fileprivate var nextUpdate: MonotonicTime?
  /// The last filter. The kernel takes a millisecond to compile one.
  fileprivate var installed: SegmentFilter.Rules?

  /// The kernel drops nothing for this worker.
  var isOpen: Bool { busy.passing == 1 && others.passing == 1 }

  /// How many milliseconds the worker may sleep before the next update; -1: no limit.
  func sleepMilliseconds(now: MonotonicTime) -> Int32 {
    guard !isOpen, let nextUpdate else { return -1 }
    return (nextUpdate - now).pollMilliseconds
  }

  /// Counts a handshake that a client asks for.
  mutating func add(_ demand: Demand) {
    if demand.isBusy { busy.asked += 1 } else { others.asked += 1 }
  }

  /// Forgets what was counted before the storm, and lets everybody pass.
  mutating func begin() {
    (busy, others, begun) = (Lane(), Lane(), 0)
  }

  /// Adapts the shares to what was asked for and begun. They change only if they have to: a
  /// connection that was dropped passes late if its share rises, and then keeps out one that has
  /// not waited.
  ///
  /// - Parameter isCrowded: handshakes wait. If none does, the worker could serve more.
  mutating func adapt(isCrowded: Bool) {
    let load = (busy.asked + others.asked) / max(1, begun)
    if !isCrowded {
      busy.widen()
      others.widen()
    } else if !Self.toleratedArrivals.contains(load) {
      let room = Self.arrivalsPerHandshake * max(1, begun)
      let roomOfBusy = max(room / Double(Self.turnsForEachBusy), room - others.offered)
      others.fit(into: room - min(roomOfBusy, busy.offered))
      busy.fit(into: roomOfBusy)
    }
    busy.fade()
    others.fade()
    begun *= Self.keptShare
  }
}

extension Worker {
  /// Adapts the kernel's filter during a storm, ten times a second.
  func updateGate() {
    if acceptor.isStopped { return }
    guard !handshakes.gate.isOpen || handshakes.isCrowded else {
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
      filterSegments()
    }
  }

  /// Removes the filter, if this worker has installed one.
  func openGate() {
    handshakes.gate.busy.letPass(1)
    handshakes.gate.others.letPass(1)
    guard handshakes.gate.installed.take() != nil else { return }
    for socket in filteredSockets { SegmentFilter.remove(from: socket.number) }
    state.busyConnectionWeight = 0
  }

  /// Behind a PROXY header, the kernel does not see the clients' addresses.
  private var filteredSockets: [ListeningSocket] {
    listeners.filter { $0.isTLS && $0.proxyProtocol.isOff }.map(\.socket)
  }

  /// Installs a filter for the gate's shares, as far as it cannot harm health checks. The workers
  /// share their listeners, and only one of them controls the filter.
  private func filterSegments() {
    let (demands, sockets) = (handshakes.demands, filteredSockets)
    let checkers = admission.healthCheckers.all(now: now)
    if demands.busyCount < StormGate.leastClients { handshakes.gate.busy.letPass(1) }
    // A check that only connects would succeed without the filter, even behind a crowd.
    if checkers.isEmpty, !limits.hasHealthListener { handshakes.gate.others.letPass(1) }
    let gate = handshakes.gate
    guard !gate.isOpen, !sockets.isEmpty, gate.installed != nil || state.takeFilter() else {
      return openGate()
    }
    let rules = SegmentFilter.Rules(
      busy: demands.busy, busyPassing: gate.busy.passing,
      exempt: gate.others.passing < 1 ? checkers : [], othersPassing: gate.others.passing)
    if rules == gate.installed { return }
    handshakes.gate.installed = rules
    state.busyConnectionWeight = 1 / gate.busy.passing
    let filter = SegmentFilter(demands.hashes, rules)
    if !sockets.allSatisfy({ filter.install(on: $0) }) { openGate() }
  }
}
