@testable import Discovery

/// Records the health probes of each endpoint that the redirector probes.
struct ProbeRecords {
  struct Probes {
    var wasStandby = false
    /// It has reported itself active, and has since neither denied that nor refused a connection.
    var wasActive = false
    /// When the last probe was sent to which it reported its state.
    var reportedAt: Int64 = 0
    /// When the first of its present misses ended; nil if its last probe was no miss.
    var missingSince: Int64?
    /// How many of the last probes have timed out.
    var timeouts = 0
    /// What the last of them has shown.
    var handshake = OutboundFailure.Handshake.missing

    /// The last probe has timed out after a handshake.
    var isStalled: Bool { handshake == .completed }
    /// The last probe has timed out on a new connection, without a handshake.
    var isSilent: Bool { timeouts > 0 && handshake == .missing }

    /// Its misses had not begun when the other node last responded.
    func hasOutlasted(_ other: Probes) -> Bool { (missingSince ?? .max) >= other.reportedAt }
  }

  private(set) var endpoints: [NodeEndpoint: Probes] = [:]
  /// When any node last reported its state.
  private(set) var lastReport: Int64 = 0

  subscript(endpoint: NodeEndpoint?) -> Probes { endpoint.flatMap { endpoints[$0] } ?? Probes() }

  mutating func received(
    _ result: OutboundResult, from endpoint: NodeEndpoint, sentAt: Int64, in world: ClusterWorld
  ) {
    guard world.machine.inventory.prober?.node(at: endpoint) != nil else { return }
    let old = self[endpoint]
    var probes = Probes(
      wasStandby: old.wasStandby, wasActive: old.wasActive, reportedAt: old.reportedAt)
    let state = HealthReport(result).state
    if state.reported == .unreachable || state.reported == .untrusted {
      probes.missingSince = old.missingSince ?? world.now
    }
    if state.reported == .refusing { probes.wasActive = false }
    if state.isReported {
      lastReport = world.now
      probes.reportedAt = sentAt
      probes.wasActive = state == .active
      probes.wasStandby = state.isServing && state != .active
    } else if case .failure(let failure) = result, failure.kind == .timedOut {
      probes.timeouts = old.timeouts + 1
      probes.handshake = failure.handshake
    }
    endpoints[endpoint] = probes
  }

  /// What the redirector knew of a node ends when it stops probing it.
  mutating func forgetUnprobedNodes(in world: ClusterWorld) {
    let prober = world.machine.inventory.prober
    for endpoint in endpoints.keys where prober?.node(at: endpoint)?.result ?? .pending == .pending
    {
      endpoints[endpoint] = nil
    }
  }
}
