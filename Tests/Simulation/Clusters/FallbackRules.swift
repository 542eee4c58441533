@testable import Discovery
import Redirect

/// Checks the fallback, which gets the requests that would get 503: it is the last target, exactly
/// while that may still be active beyond a partition.
struct FallbackRules {
  /// What Consul has told the redirector about a node.
  enum Registration {
    /// Also without Consul.
    case passing
    case critical
    /// It is not listed, or the redirector need not believe the last response.
    case uncertain
  }

  let lastTarget: LastTargetRecords
  let registration: Registration
  /// The last target is excluded, or has been outvoted.
  let isExcluded: Bool
  /// Its last response named another cluster than the one in which it was the target.
  let isForeign: Bool
  let probes: ProbeRecords
  let world: ClusterWorld

  func check() throws {
    if world.published != nil, let fallback = world.cell.load().fallback {
      throw Violation("there is a fallback only without a target", fallback.name)
    }
    if let fallback = world.fallback { return try checkAllowed(fallback) }
    if let key = lastTarget.key, isRequired {
      throw Violation("a last target that may be beyond a partition is the fallback", key)
    }
  }

  private func checkAllowed(_ fallback: ActiveNode) throws {
    guard let endpoint = world.endpoint(of: fallback), world.key(of: endpoint) == lastTarget.key
    else {
      throw Violation(
        "only the last target is the fallback",
        "\(fallback.name), but the last target was \(lastTarget.key ?? "none")")
    }
    let rules = [
      (hasFallenSilent(endpoint), "the fallback fell silent while it was active"),
      (areHalfSilent(with: endpoint), "at least half the standbys fell silent with the fallback"),
      (!lastTarget.hasExpired(in: world), "the fallback ends with --stale-limit"),
      (registration != .critical, "a node with a critical check is not the fallback"),
      (!isExcluded, "an excluded node is not the fallback"),
      (!lastTarget.wasExcluded, "a last target that was excluded is forgotten"),
      (!isForeign, "a node of another cluster is not the fallback"),
    ]
    for (isMet, invariant) in rules where !isMet { throw Violation(invariant, fallback.name) }
  }

  private var isRequired: Bool {
    // Under a shared name, the last target's URL may have passed to another node.
    guard world.published == nil, !world.settings.sharesName, let endpoint = lastTarget.endpoint
    else { return false }
    return hasFallenSilent(endpoint) && areHalfSilent(with: endpoint)
      && lastTarget.isFresh(in: world) && registration == .passing && !isExcluded
      && !lastTarget.hasLeftCluster && !lastTarget.wasExcluded
  }

  private func hasFallenSilent(_ endpoint: NodeEndpoint) -> Bool {
    probes[endpoint].wasActive && probes[endpoint].timeouts > 0
  }

  /// A standby that was silent before counts on neither side. Nor does one that misses probes, but
  /// may still complete handshakes.
  private func areHalfSilent(with endpoint: NodeEndpoint) -> Bool {
    let target = probes[endpoint]
    let silent = countStandbys { $0.isSilent && $0.hasOutlasted(target) }
    return silent > 0 && silent >= countStandbys { $0.timeouts == 0 }
  }

  private func countStandbys(where isIncluded: (ProbeRecords.Probes) -> Bool) -> Int {
    let included = probes.endpoints.filter { $0.value.wasStandby && isIncluded($0.value) }
    return Set(included.keys.map(world.key(of:))).count
  }
}
