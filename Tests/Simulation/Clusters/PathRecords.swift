@testable import Discovery
import Redirect

/// Checks the hold for a target that has timed out: it lasts while most standbys complete handshakes
/// and the target does not, and otherwise ends once every node has timed out twice.
struct PathRecords {
  private struct Probes {
    var wasStandby = false
    /// When the last probe was sent to which it reported its state.
    var reportedAt: Int64 = 0
    /// When the first of its present misses ended; nil if its last probe was no miss.
    var missingSince: Int64?
    /// How many of the last probes have timed out.
    var timeouts = 0
    /// The last one did so after a handshake.
    var isStalled = false
  }

  private var nodes: [NodeEndpoint: Probes] = [:]
  /// When any node last reported its state.
  private var lastReport: Int64 = 0

  mutating func received(
    _ result: OutboundResult, from endpoint: NodeEndpoint, sentAt: Int64, in world: ClusterWorld
  ) {
    guard world.machine.inventory.prober?.node(at: endpoint) != nil else { return }
    let old = nodes[endpoint] ?? Probes()
    var probes = Probes(wasStandby: old.wasStandby, reportedAt: old.reportedAt)
    let state = HealthReport(result).state
    if state.reported == .unreachable || state.reported == .untrusted {
      probes.missingSince = old.missingSince ?? world.now
    }
    if state.isReported {
      lastReport = world.now
      probes.reportedAt = sentAt
      probes.wasStandby = state.isServing && state != .active
    } else if case .failure(let failure) = result, failure.kind == .timedOut {
      probes.timeouts = old.timeouts + 1
      probes.isStalled = failure.handshake == .completed
    }
    nodes[endpoint] = probes
  }

  mutating func check(_ world: ClusterWorld) throws {
    guard let prober = world.machine.inventory.prober else { return }
    // What the redirector knew of a node ends when it stops probing it.
    for endpoint in nodes.keys where prober.node(at: endpoint)?.result ?? .pending == .pending {
      nodes[endpoint] = nil
    }
    guard let url = world.published?.target, let target = prober.node(at: url),
      probes(of: target).timeouts > 0
    else { return }

    let standbys = prober.nodes.filter { probes(of: $0).wasStandby && $0.member.role != .seed }
    let stalled = keys(of: standbys, in: world, where: \.isStalled)
    let lastResponse = probes(of: target).reportedAt
    let aliveUntilThen = keys(of: standbys, in: world) { ($0.missingSince ?? .max) >= lastResponse }
    let others = aliveUntilThen.subtracting(stalled)
    let areMostStalled = stalled.count >= 2 && stalled.count > others.count
    let isOnlyTargetLost = areMostStalled && !probes(of: target).isStalled
    let isHeld = world.cell.destination.load().isSuspect
    if isOnlyTargetLost {
      guard !isHeld, world.now < lastReport + 28_000 else { return }
      throw Violation("clients are held while most standbys complete handshakes", url.origin)
    }
    if isHeld, !standbys.isEmpty, prober.nodes.allSatisfy({ probes(of: $0).timeouts >= 2 }) {
      throw Violation("a redirector that is cut off holds nobody after two misses", url.origin)
    }
  }

  private func keys(
    of nodes: [ProbedNode], in world: ClusterWorld, where isIncluded: (Probes) -> Bool
  ) -> Set<String> {
    let included = nodes.filter { isIncluded(probes(of: $0)) }
    return Set(included.compactMap(\.member.knownEndpoint).map(world.key))
  }

  private func probes(of node: ProbedNode) -> Probes {
    node.member.knownEndpoint.flatMap { nodes[$0] } ?? Probes()
  }
}
