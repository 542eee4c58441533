package import Sys

/// Decides, from one snapshot, whether load balancers should send clients here.
package struct Readiness: Sendable {
  /// Appears in systemd's status text while there is no target. The setup command looks for these
  /// words, even in the status of an older release that it replaces.
  package static let noTargetText = "no active node"
  /// Begins systemd's status text during a drain.
  package static let drainText = "draining: "

  package let snapshot: ActiveNodeSnapshot
  /// The time from which ages are measured.
  package let now: Moment
  /// The active node was lost less than `RedirectSettings.healthGrace` ago. Health checks pass
  /// meanwhile. Otherwise an election would make a load balancer drop all redirectors, and the
  /// outage would last until it readmits one. False if the target expired under `--stale-limit`,
  /// since that is no election.
  package let isInGrace: Bool
  /// The published state was not confirmed within `RedirectSettings.healthStale`: the member source
  /// or the active node is unreachable. Health checks then fail, since the target may have died.
  /// Redirects continue, because some load balancers still send clients if no redirector is healthy
  /// (AWS calls this "fail open").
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
      // A working Consul may respond rarely, because a blocking query waits for a change. So an old
      // confirmation makes the state stale only in two cases:
      // - Discovery is failing.
      // - There is a target, and a newer response has not confirmed it.
      let lastResponse = status.lastSuccess?.monotonic ?? last
      let isUnconfirmed = snapshot.node != nil && lastResponse > last
      isStale =
        (status.state == .silent || status.state == .expired || isUnconfirmed)
        && now.monotonic - last >= settings.healthStale
    } else {
      isStale = false
    }
  }

  /// Whether discovery knows that no node is active. False while the member source does not
  /// respond, an excluded node is active, or a node's state is in doubt.
  package var knowsNone: Bool {
    let doubtful: [NodeState] = [
      .active, .untrusted, .unauthorized, .rateLimited, .unreachable, .unexpected, .unknown,
    ]
    return snapshot.node == nil && snapshot.status.state == .current
      && !snapshot.status.nodes.contains { doubtful.contains($0.state) }
  }

  /// Whether the health check passes.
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
