@testable import Discovery
import Redirect

/// Checks the hold for a target that has timed out: it lasts while two standbys complete handshakes
/// and the target does not, and otherwise ends once every node has timed out twice.
struct PathRecords {
  private struct Probes {
    var wasStandby = false
    /// How many of the last probes have timed out.
    var timeouts = 0
    /// The last one did so after a handshake.
    var isStalled = false
  }

  private var nodes: [NodeEndpoint: Probes] = [:]
  /// When any node last reported its state.
  private var lastReport: Int64 = 0

  mutating func received(
    _ result: OutboundResult, from endpoint: NodeEndpoint, in world: ClusterWorld
  ) {
    guard world.machine.inventory.prober?.node(at: endpoint) != nil else { return }
    let old = nodes[endpoint] ?? Probes()
    var probes = Probes(wasStandby: old.wasStandby)
    let state = HealthReport(result).state
    if state.isReported {
      lastReport = world.now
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
    let stalled = standbys.filter { probes(of: $0).isStalled }.compactMap(\.member.knownEndpoint)
    let isOnlyTargetLost = Set(stalled.map(world.key)).count >= 2 && !probes(of: target).isStalled
    let isHeld = world.cell.destination.load().isSuspect
    if isOnlyTargetLost {
      guard !isHeld, world.now < lastReport + 28_000 else { return }
      throw Violation("clients are held while two standbys complete handshakes", url.origin)
    }
    if isHeld, !standbys.isEmpty, prober.nodes.allSatisfy({ probes(of: $0).timeouts >= 2 }) {
      throw Violation("a redirector that is cut off holds nobody after two misses", url.origin)
    }
  }

  private func probes(of node: ProbedNode) -> Probes {
    node.member.knownEndpoint.flatMap { nodes[$0] } ?? Probes()
  }
}
