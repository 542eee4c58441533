import Sys
import Synchronization

/// Leaves the excess of a storm of new connections in the kernel.
///
/// If for a second the worker cannot begin as many TLS handshakes as connections arrive, it makes
/// the kernel drop some new connections. Somewhat more than it can serve still arrive
/// (`arrivalsPerTurn`), so it never waits for work. The kernel of a dropped client tries again
/// after a second. To accept a connection and to close it again would cost an eighth to a fifth of
/// a whole connection with a P-256 key.
///
/// Busy clients and those of low demand each have a `Lane`, which goes by their own handshakes
/// alone. So no flood makes the kernel drop clients that the queue would have served before it.
/// Those of low demand are dropped only in an `Overload`: a burst has no excess. It may
/// have more clients than there are places, though: see `isShut`.
struct StormGate {
  static let interval: Duration = .milliseconds(100)
  /// A shorter storm is served from the queue.
  fileprivate static let firstInterval: Duration = .seconds(1)
  /// Handshakes that join the queue, for each one that usually gets its turn. A shared core becomes
  /// half as fast again from one moment to the next. With fewer, those that wait are then served
  /// too, late; with more, closing them takes too much time.
  private static let arrivalsPerTurn = 1.35
  /// And at least so many for each one that gets its turn now.
  private static let arrivalsPerTurnNow = 1.2
  /// Between these parts of what they should be, the share stays as it is.
  private static let tolerated = 0.92...1.22
  /// How much an update changes the usual number of turns, which so follows within two seconds.
  private static let usualWeight = 0.05
  /// How much greater that number is than the first count, which covers less time, in which the
  /// worker has accepted everything. To guess too high costs little, and too low a rise.
  private static let usualForFirst = 1.8
  /// Since Linux 6.5, a dropped client tries again after each of its first five seconds, so all
  /// that a rise lets in have come after little more than one.
  private static let steadyUpdatesAfterRise = 12
  /// How much an update leaves of the counts.
  private static let keptShare = 0.85
  /// For how many busy addresses the kernel drops connections. Fewer may be load balancers that
  /// hide their clients. Their health checks come from the same addresses, and must not be dropped.
  /// With more, over one in 150 other clients and health checks would be taken for busy.
  static let busyCounts = 16...768
  /// Beside such handshakes, as with RSA-4096, the excess costs too little to drop modest clients
  /// for it, and a few attackers would be enough to have them dropped.
  fileprivate static let costlyHandshake = Timeout(.milliseconds(2))
  /// But with so many connections for each turn, the excess takes a fifth of the time even then.
  private static let floodPerTurn = 16.0

  /// The new connections of one kind of client.
  struct Lane {
    private let leastPassing: Double
    /// The share that may pass; 1 without a storm.
    fileprivate(set) var passing = 1.0
    /// Handshakes that have joined the queue, most of them within the last second.
    var arrivals = 0.0
    /// Those that have had their turn in the same time.
    var turns = 0.0
    /// The average of `turns`. To follow each slow moment would make the next fast one late.
    private var usualTurns: Double?
    /// The lots that the last rise has let in, while most connections with them are not new: those
    /// that were dropped in the seconds before come all at once.
    private(set) var retriedLots: Range<Double>?
    /// For so many more updates that lasts. To take them for more load would undo the rise.
    private var steadyUpdates = 0

    /// What `arrivals` should be.
    private var aim: Double {
      max(1, arrivalsPerTurn * (usualTurns ?? 0), arrivalsPerTurnNow * turns)
    }
    fileprivate var isOpen: Bool { passing == 1 && retriedLots == nil }
    fileprivate var isFlooded: Bool { arrivals / passing > floodPerTurn * max(1, turns) }

    /// Even the worst storm leaves a few, so that its end is noticed.
    static let busy = Lane(leastPassing: 0.02)
    /// Attackers can try ports until one passes. The share then falls for honest clients alone.
    static let low = Lane(leastPassing: 0.25)

    private init(leastPassing: Double) {
      self.leastPassing = leastPassing
    }

    /// Adapts the share to the counts. It changes only if it has to: a rise costs as much as
    /// seconds of excess.
    ///
    /// - Parameter isCrowded: one of these clients waits for too long. Otherwise more could be
    ///   served.
    mutating func adapt(isCrowded: Bool) {
      defer { (arrivals, turns) = (keptShare * arrivals, keptShare * turns) }
      usualTurns = usualTurns.map { $0 + usualWeight * (turns - $0) } ?? usualForFirst * turns
      guard isCrowded, arrivals >= 1 else {
        (passing, retriedLots) = (min(1, 2 * passing), nil)
        return
      }
      if retriedLots != nil { return awaitRetries() }
      if tolerated.contains(arrivals / aim) { return }
      let next = min(1, max(leastPassing, passing * aim / arrivals))
      if next > passing { (retriedLots, steadyUpdates) = (passing..<next, steadyUpdatesAfterRise) }
      arrivals *= next / passing
      passing = next
    }

    private mutating func awaitRetries() {
      steadyUpdates -= 1
      if steadyUpdates == 0 { (retriedLots, arrivals) = (nil, aim) }
    }

    /// Lets all pass.
    fileprivate mutating func open() {
      arrivals /= passing
      (passing, retriedLots) = (1, nil)
    }
  }

  /// `Lane.retriedLots` of both lanes.
  struct RetriedLots {
    var busy: Range<Double>?
    var low: Range<Double>?
  }

  var busy = Lane.busy
  /// The kernel cannot tell a raised demand from a low one, so this share is for both.
  var low = Lane.low
  /// A burst has nearly filled the places, and its other clients must try again. Health checks
  /// pass, and would otherwise wait behind them in the kernel.
  fileprivate(set) var isShut = false
  /// Where the filter cannot be had, it is not asked for again in each turn.
  fileprivate var nextShut = MonotonicTime.zero
  fileprivate var nextUpdate: MonotonicTime?
  /// The last filter. The kernel takes a millisecond to compile one.
  fileprivate var installed: SegmentFilter.Rules?

  /// The kernel drops nothing for this worker, and those that it has dropped are back.
  var isOpen: Bool { busy.isOpen && low.isOpen && !isShut }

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
    if now >= handshakes.gate.nextShut, mustShut != handshakes.gate.isShut {
      let shuts = !handshakes.gate.isShut
      handshakes.gate.isShut = shuts
      filterSegments()
      if handshakes.gate.isShut != shuts { handshakes.gate.nextShut = now + StormGate.interval }
    }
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

  /// From when waiting handshakes would take seven eighths of the places, down to five eighths.
  private var mustShut: Bool {
    guard isInBurst, handshakes.overload.hasCheckers, handshakes.cost <= StormGate.costlyHandshake
    else { return false }
    let (waiting, places) = (connections.count(.waiting), admission.placesForEachWorker)
    guard waitsTooLong(.low) else { return false }
    let coming = admission.share(of: filteredSockets.reduce(0) { $0 + $1.connectionsWaiting })
    return 8 * (waiting + coming) >= (handshakes.gate.isShut ? 5 : 7) * places
  }

  /// Whether the kernel has probably dropped this new connection before.
  func isRetried(_ connection: Connection) -> Bool {
    let (demand, lots) = (connection.demand, state.retriedLots.withLock { $0 })
    let own = demand.isBusy ? lots.busy : demand == .low ? lots.low : nil
    return own?.contains(admission.hashes.lot(of: connection.peer)) ?? false
  }

  /// Removes the filter, if this worker has installed one.
  func openGate() {
    handshakes.gate.busy.open()
    handshakes.gate.low.open()
    handshakes.gate.isShut = false
    guard handshakes.gate.installed.take() != nil else { return }
    for socket in filteredSockets { SegmentFilter.remove(from: socket.number) }
    state.retriedLots.withLock { $0 = StormGate.RetriedLots() }
    state.busyConnectionWeight = 0
  }

  /// Behind a PROXY header, the kernel does not see the clients' addresses.
  private var filteredSockets: [ListeningSocket] {
    listeners.filter { $0.isTLS && $0.proxyProtocol.isOff }.map(\.socket)
  }

  /// Installs a filter for the gate's shares, as far as it cannot harm health checks. The workers
  /// share their listeners, and only one of them controls the filter.
  private func filterSegments() {
    let (demands, sockets) = (admission.demands.withLock { $0 }, filteredSockets)
    let checkers = admission.healthCheckers.all(now: now)
    if !StormGate.busyCounts.contains(demands.busyCount) { handshakes.gate.busy.open() }
    // A check that only connects would succeed without the filter, even behind a crowd.
    let isAnyKnown = !admission.healthCheckers.regular(now: now).isEmpty
    let mayBeUnknown = !isAnyKnown || checkers.count == HealthCheckers.countMax
    let mayHarm = mayBeUnknown && !limits.hasHealthListener
    let isNeedless = handshakes.cost > StormGate.costlyHandshake && !handshakes.gate.low.isFlooded
    if mayHarm || isNeedless || !isOverloaded { handshakes.gate.low.open() }
    if mayHarm { handshakes.gate.isShut = false }
    let gate = handshakes.gate
    guard !gate.isOpen, !sockets.isEmpty, gate.installed != nil || state.takeFilter() else {
      return openGate()
    }
    state.retriedLots.withLock { ($0.busy, $0.low) = (gate.busy.retriedLots, gate.low.retriedLots) }
    let othersPassing = gate.isShut ? 0 : gate.low.passing
    let rules = SegmentFilter.Rules(
      busy: demands.busy, busyPassing: gate.busy.passing,
      exempt: othersPassing < 1 ? checkers : [], othersPassing: othersPassing)
    if rules == gate.installed { return }
    handshakes.gate.installed = rules
    state.busyConnectionWeight = 1 / gate.busy.passing
    let filter = SegmentFilter(admission.hashes, rules)
    if !sockets.allSatisfy({ filter.install(on: $0) }) { openGate() }
  }
}
