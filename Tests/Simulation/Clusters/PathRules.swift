@testable import Discovery
import Redirect

/// Checks the hold for a target that has timed out: it lasts while most standbys complete handshakes
/// and the target does not, and otherwise ends once every node has timed out twice.
struct PathRules {
  let records: ProbeRecords
  let world: ClusterWorld

  func check() throws {
    guard let prober = world.machine.inventory.prober, let url = world.published?.target,
      let target = prober.node(at: url).map(probes), target.timeouts > 0
    else { return }

    let standbys = prober.nodes.filter { probes(of: $0).wasStandby && $0.member.role != .seed }
    let stalled = keys(of: standbys, where: \.isStalled)
    let others = keys(of: standbys) { $0.hasOutlasted(target) }.subtracting(stalled)
    let areMostStalled = stalled.count >= 2 && stalled.count > others.count
    let isOnlyTargetLost = areMostStalled && !target.isStalled
    let isHeld = world.cell.destination.load().isSuspect
    if isOnlyTargetLost {
      guard !isHeld, world.now < records.lastReport + 28_000 else { return }
      throw Violation("clients are held while most standbys complete handshakes", url.origin)
    }
    if isHeld, !standbys.isEmpty, prober.nodes.allSatisfy({ probes(of: $0).timeouts >= 2 }) {
      throw Violation("a redirector that is cut off holds nobody after two misses", url.origin)
    }
  }

  private func keys(of nodes: [ProbedNode], where isIncluded: (ProbeRecords.Probes) -> Bool)
    -> Set<String>
  {
    let included = nodes.filter { isIncluded(probes(of: $0)) }
    return Set(included.compactMap(\.member.knownEndpoint).map(world.key))
  }

  private func probes(of node: ProbedNode) -> ProbeRecords.Probes {
    records[node.member.knownEndpoint]
  }
}
