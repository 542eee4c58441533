import Sys

/// Leaves the excess of a storm of new connections in the kernel.
///
/// If for a second the worker cannot begin as many TLS handshakes as connections arrive, it makes
/// the kernel drop some new connections. Somewhat more than it can serve still arrive
/// (`arrivalsPerTurn`), so it never waits for work. The kernel of a dropped client tries again
/// after a second. To accept a connection and to close it again would cost a tenth of a handshake
/// with a P-256 key.
///
/// Busy clients and those of low demand each have a `Lane`, which goes by their own handshakes
/// alone. So no flood makes the kernel drop clients that the queue would have served before it.
struct StormGate {
  fileprivate static let interval: Duration = .milliseconds(100)
  /// A shorter storm is served from the queue.
  fileprivate static let firstInterval: Duration = .seconds(1)
  /// Handshakes that join the queue, for each one that gets its turn. With fewer, those that wait
  /// are served too, late; with more, closing them takes too much time.
  private static let arrivalsPerTurn = 1.55
  /// Wide enough for a shared core, whose speed changes by a third from second to second.
  private static let toleratedArrivals = 1.15...2.25
  /// Two seconds: one in which dropped clients try again, and one in which their count fades.
  private static let steadyUpdatesAfterRise = 20
  /// How much an update leaves of the counts.
  private static let keptShare = 0.85
  /// Fewer addresses may be load balancers that hide their clients. Their health checks come from
  /// the same addresses, and must not be dropped.
  fileprivate static let leastClients = 16
  /// Beside such handshakes, as with RSA-4096, the excess costs too little to drop modest clients
  /// for it, and a few attackers would be enough to have them dropped.
  fileprivate static let costlyHandshake = Timeout(.milliseconds(2))

  /// The new connections of one kind of client.
  struct Lane {
    private let leastPassing: Double
    /// The share that may pass; 1 without a storm.
    fileprivate(set) var passing = 1.0
    /// Handshakes that have joined the queue, most of them within the last second.
    var arrivals = 0.0
    /// Those that have had their turn in the same time.
    var turns = 0.0
    /// For so many more updates the share does not fall. After a rise, those who were dropped in
    /// the seconds before come all at once; to take them for more load would undo the rise.
    private var steadyUpdates = 0

    /// Even the worst storm leaves a few, so that its end is noticed.
    static let busy = Lane(leastPassing: 0.02)
    /// Attackers can try ports until one passes. The share then falls for honest clients alone.
    static let low = Lane(leastPassing: 0.25)

    private init(leastPassing: Double) {
      self.leastPassing = leastPassing
    }

    /// Adapts the share to the counts. It changes only if it has to: a connection that was dropped
    /// passes late if the share rises, and then keeps out one that has not waited.
    ///
    /// - Parameter isCrowded: one of these clients waits for too long. Otherwise more could be
    ///   served.
    mutating func adapt(isCrowded: Bool) {
      defer {
        (arrivals, turns) = (keptShare * arrivals, keptShare * turns)
        steadyUpdates = max(0, steadyUpdates - 1)
      }
      guard isCrowded, arrivals >= 1 else {
        passing = min(1, 2 * passing)
        return
      }
      let load = arrivals / max(1, turns)
      if toleratedArrivals.contains(load) { return }
      let next = min(1, max(leastPassing, passing * arrivalsPerTurn / load))
      if next < passing, steadyUpdates > 0 { return }
      if next > passing { steadyUpdates = steadyUpdatesAfterRise }
      letPass(next)
    }

    fileprivate mutating func letPass(_ share: Double) {
      arrivals *= share / passing
      passing = share
    }
  }

  var busy = Lane.busy
  /// The kernel cannot tell a raised demand from a low one, so this share is for both.
  var low = Lane.low
  fileprivate var nextUpdate: MonotonicTime?
  /// The last filter. The kernel takes a millisecond to compile one.
  fileprivate var installed: SegmentFilter.Rules?

  /// The kernel drops nothing for this worker.
  var isOpen: Bool { busy.passing == 1 && low.passing == 1 }

  /// How many milliseconds the worker may sleep before the next update; -1: no limit.
  func sleepMilliseconds(now: MonotonicTime) -> Int32 {
    guard !isOpen, let nextUpdate else { return -1 }
    return (nextUpdate - now).pollMilliseconds
  }

  /// Counts a handshake in the lane of its demand, if that has one.
  @inline(__always)
  mutating func count(_ demand: Demand, _ add: (inout Lane) -> Void) {
    if demand.isBusy { add(&busy) } else if demand == .low { add(&low) }
  }

  /// Forgets what was counted before the storm.
  fileprivate mutating func begin() {
    (busy, low) = (.busy, .low)
  }
}

extension Worker {
  /// Adapts the kernel's filter during a storm, ten times a second.
  func updateGate() {
    if acceptor.isEnding { return }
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
      let (busy, low) = (waitsTooLong(.high) || waitsTooLong(.extreme), waitsTooLong(.low))
      handshakes.gate.busy.adapt(isCrowded: busy)
      handshakes.gate.low.adapt(isCrowded: low)
      handshakes.gate.nextUpdate = now + StormGate.interval
      filterSegments()
    }
  }

  private func waitsTooLong(_ demand: Demand) -> Bool {
    [false, true].compactMap { connections.first(.waiting(demand, canResume: $0)) }
      .contains { now - $0.lastProgress > limits.handshakeDelayTarget }
  }

  /// Removes the filter, if this worker has installed one.
  func openGate() {
    handshakes.gate.busy.letPass(1)
    handshakes.gate.low.letPass(1)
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
    let noneIsKnown = checkers.isEmpty && !limits.hasHealthListener
    let mayHarm = noneIsKnown || checkers.count == HealthCheckers.countMax
    if mayHarm || handshakes.cost > StormGate.costlyHandshake { handshakes.gate.low.letPass(1) }
    let gate = handshakes.gate
    guard !gate.isOpen, !sockets.isEmpty, gate.installed != nil || state.takeFilter() else {
      return openGate()
    }
    let rules = SegmentFilter.Rules(
      busy: demands.busy, busyPassing: gate.busy.passing,
      exempt: gate.low.passing < 1 ? checkers : [], othersPassing: gate.low.passing)
    if rules == gate.installed { return }
    handshakes.gate.installed = rules
    state.busyConnectionWeight = 1 / gate.busy.passing
    let filter = SegmentFilter(demands.hashes, rules)
    if !sockets.allSatisfy({ filter.install(on: $0) }) { openGate() }
  }
}
