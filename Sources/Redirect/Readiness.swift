package import Sys

/// Whether load balancers should send clients here, and all that is known at that moment.
package struct Readiness: Sendable {
  /// In the status for systemd, where set-up looks for it, also in the process that it replaces.
  package static let noTargetText = "no active node"
  /// Begins that status during a drain.
  package static let drainText = "draining: "

  package let snapshot: ActiveNodeSnapshot
  /// The time from which ages are measured.
  package let now: Moment
  /// No node is active, and `RedirectSettings.healthGrace` is not over. An election is not an
  /// outage: a load balancer that drops all redirectors during one would make it last longer. A
  /// target that has expired is no election.
  package let isInGrace: Bool
  /// The published state was not confirmed within `RedirectSettings.healthStale`: the source or
  /// the active node is unreachable. Such a redirector may send clients to a node that has died.
  /// Redirects continue, because some load balancers use all redirectors if none is healthy (AWS's
  /// documentation, "fail open").
  package let isStale: Bool
  /// The process stops or drains.
  package let isDraining: Bool

  package init(
    _ snapshot: ActiveNodeSnapshot, settings: RedirectSettings, now: Moment, isDraining: Bool
  ) {
    self.snapshot = snapshot
    self.now = now
    self.isDraining = isDraining
    if snapshot.node == nil, snapshot.previous != nil, !snapshot.hasExpired,
      let since = snapshot.since
    {
      isInGrace = now.monotonic - since.monotonic < settings.healthGrace
    } else {
      isInGrace = false
    }
    let status = snapshot.status
    if settings.healthStale > .zero, let last = status.lastKnown?.monotonic {
      // Responses may be rare, which is fine as long as the last one has confirmed the node. One
      // that has withdrawn the node confirms that there is none.
      let lastResponse = status.lastSuccess?.monotonic ?? last
      let isUnconfirmed = snapshot.node != nil && lastResponse > last
      isStale =
        (status.state == .silent || status.state == .expired || isUnconfirmed)
        && now.monotonic - last >= settings.healthStale
    } else {
      isStale = false
    }
  }

  /// Whether the source reports that no node is active. Without a response, one may well be. So
  /// may a node that is not allowed, or whose own response is missing.
  package var knowsNone: Bool {
    let doubtful: [NodeState] = [
      .active, .untrusted, .unauthorized, .rateLimited, .unreachable, .unexpected, .unknown,
    ]
    return snapshot.node == nil && snapshot.status.state == .current
      && !snapshot.status.nodes.contains { doubtful.contains($0.state) }
  }

  /// Whether health is 200, and not 503.
  package var isReady: Bool { (snapshot.node != nil || isInGrace) && !isStale && !isDraining }

  /// The state in a few words, such as `no Vault node is active`.
  package var text: String {
    if isDraining { return "this redirector is draining or stopping" }
    if isStale { return "nothing has confirmed for too long which Vault node is active" }
    if snapshot.node != nil { return "a Vault node is active" }
    if isInGrace { return "a Vault node was active a moment ago" }
    return knowsNone ? "no Vault node is active" : "no active Vault node is known"
  }
}
