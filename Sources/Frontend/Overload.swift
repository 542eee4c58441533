import Sys

/// Tells an overload from a burst, whose clients can all be served if they wait.
///
/// After an election, each client connects once, and waits for ten seconds or more. To close some
/// of them for the sake of others would only make requests fail. So a storm counts as a burst until
/// it loses clients anyway, or places are still short after `burstTimeMax`.
struct Overload {
  /// For so long afterwards, each storm is an overload from its start. Otherwise an attacker could
  /// block all places again and again.
  static let memory: Duration = .seconds(60)
  /// The time that Go's clients give a TLS handshake.
  static let burstTimeMax: Duration = .seconds(10)
  /// A few clients always leave: so many, and one for each `turnsForEachLost` that are served.
  private static let lostMin = 16
  private static let turnsForEachLost = 8
  /// So many busy addresses may be the nodes of a load balancer that hides its clients.
  fileprivate static let balancerCounts = 2..<StormGate.busyCounts.lowerBound

  /// Health checks come to the clients' port, from addresses that are not part of the storm. They
  /// would fail behind a queue in the kernel.
  fileprivate(set) var hasCheckers = false
  fileprivate var nextLookForCheckers = MonotonicTime.zero
  /// The worker's counts when the crowd became a storm.
  fileprivate var start = (turns: 0, lost: 0)
  fileprivate var end = MonotonicTime.zero

  fileprivate func losesClients(turns: Int, lost: Int) -> Bool {
    lost - start.lost >= max(Self.lostMin, (turns - start.turns) / Self.turnsForEachLost)
  }
}

extension Worker {
  /// More clients come than can be served before they give up, or it was so a moment ago.
  var isOverloaded: Bool { now < handshakes.overload.end }
  /// Handshakes wait, and may all be served in the end.
  var isInBurst: Bool { handshakes.isCrowded && !isOverloaded }

  /// Decides `isOverloaded`, in each turn of a crowd that began at `since`.
  func watchForOverload(since: MonotonicTime) {
    if now >= handshakes.overload.nextLookForCheckers {
      let checkers = admission.healthCheckers.all(now: now)
      let hasCheckers = checkers.contains { !handshakes.demands.demand(of: $0).isBusy }
      handshakes.overload.hasCheckers = hasCheckers
      handshakes.overload.nextLookForCheckers = now + StormGate.interval
    }
    let (turns, lost) = (handshakes.turns, Int(control.counts.clientsLost))
    guard isInStorm else { return handshakes.overload.start = (turns, lost) }
    let isShort = admission.fullSince != nil || handshakes.gate.isShut
    let lasts = isShort && now - since >= Overload.burstTimeMax
    if isOverloaded || lasts || handshakes.overload.losesClients(turns: turns, lost: lost) {
      handshakes.overload.end = now + Overload.memory
    }
  }

  /// Whether waiting handshakes of this demand are closed for room before any other connection. In
  /// a burst, only those of busy clients are, who could keep everybody else out.
  func isFirstToGo(_ demand: Demand) -> Bool {
    if isOverloaded { return true }
    return demand.isBusy && !Overload.balancerCounts.contains(handshakes.demands.busyCount)
  }
}
