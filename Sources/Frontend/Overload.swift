import Sys

/// Tells an overload from a burst, whose clients can all be served if they wait.
///
/// After an election, each client connects once, and waits for ten seconds or more. To close some
/// of them for the sake of others would only make requests fail. So a storm counts as a burst until
/// its clients give up, or places have been short for `shortageMax`.
struct Overload {
  /// For so long afterwards, each storm is an overload from its start. Otherwise an attacker could
  /// block all places again and again.
  static let memory: Duration = .seconds(60)
  /// The time that Go's clients give a TLS handshake. Bursts that follow each other share it.
  static let shortageMax: Duration = .seconds(10)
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
  /// For how long places have been short lately, and when that was added up.
  private var shortage = (time: Duration.zero, at: MonotonicTime.zero)
  /// When the gate was last shut.
  fileprivate var lastShut = MonotonicTime.zero

  /// Adds the time since the last call, or since `began`, if places are short. Other time takes
  /// from the sum, so that `shortageMax` is forgotten within `memory`.
  fileprivate mutating func hasUsedUpShortage(
    isShort: Bool, began: MonotonicTime, now: MonotonicTime
  ) -> Bool {
    let short = isShort ? now - max(began, shortage.at) : .zero
    let forgotten = (now - shortage.at - short) * (Self.shortageMax / Self.memory)
    shortage = (max(.zero, shortage.time - forgotten) + short, now)
    return shortage.time >= Self.shortageMax
  }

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
      let checkers = admission.healthCheckers.regular(now: now)
      let hasCheckers = checkers.contains { !admission.demand(of: $0).isBusy }
      handshakes.overload.hasCheckers = hasCheckers
      handshakes.overload.nextLookForCheckers = now + StormGate.interval
    }
    if handshakes.gate.isShut { handshakes.overload.lastShut = now }
    // Not those that the worker has closed: each would be a reason to close more.
    let (turns, lost) = (handshakes.turns, Int(control.counts.closed[.abandonedHandshake]))
    guard isInStorm else { return handshakes.overload.start = (turns, lost) }
    let isShort = admission.fullSince != nil || handshakes.gate.isShut
    let lasts = handshakes.overload.hasUsedUpShortage(isShort: isShort, began: since, now: now)
    if isOverloaded || lasts || handshakes.overload.losesClients(turns: turns, lost: lost) {
      handshakes.overload.end = now + Overload.memory
    }
  }

  /// Whether waiting handshakes of this demand are closed for room before any other connection. In
  /// a burst, only those of busy clients are, who could keep everybody else out.
  func isFirstToGo(_ demand: Demand) -> Bool {
    if isOverloaded { return true }
    return demand.isBusy && !Overload.balancerCounts.contains(admission.busyCount)
  }

  /// Even in a burst, waiting handshakes are closed if nothing else gets health checks through.
  var mustCloseForChecks: Bool {
    guard let since = handshakes.crowdedSince, !limits.hasHealthListener else { return false }
    return handshakes.overload.hasCheckers && handshakes.overload.lastShut < since
  }
}
