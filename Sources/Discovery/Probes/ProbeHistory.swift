import Redirect
import Sys

/// A snapshot of one node's probe times and pending requests, for `decide`.
struct ProbeHistory: Equatable {
  /// A seed may be a load balancer, so it is probed several times to see the nodes behind it. If
  /// those probes are slow, `isProbed` settles for fewer after this time.
  private static let samplingTime = Duration.seconds(2)

  /// When the last probes ended, the newest last.
  let endTimes: [MonotonicTime]
  /// The send time of the latest probe that Vault responded to.
  let respondedAt: MonotonicTime
  let activeAt: MonotonicTime?
  /// The node has no address, because the lookup of its name has failed.
  let isUnresolvable: Bool
  let hasCluster: Bool
  /// The node is a seed that responds, and so may be a load balancer.
  let mayBeBalancer: Bool
  let hasLeaderQuery: Bool
  /// A probe is open, and not late.
  let isResultImminent: Bool
  let suspicion: Suspicion
  /// With seeds: no other node or seed responds. For the target, this causes a warning, because no
  /// node could name the next leader if the target failed.
  let isLastKnownNode: Bool
  /// The node is unreachable, but may still be the leader; see `ClusterPath.mayBeSplit`.
  let mayBeBeyondPartition: Bool

  /// Whether the node has been probed since `time`. A seed that may be a load balancer needs
  /// several probes: `ProbedNode.samples` of them, or fewer if they take `samplingTime` or longer.
  func isProbed(since time: MonotonicTime) -> Bool {
    guard let last = endTimes.last else { return isUnresolvable }
    guard mayBeBalancer else { return last >= time }
    let hasAllSamples = endTimes.count { $0 >= time } == ProbedNode.samples && !hasLeaderQuery
    return hasAllSamples || last >= time + Self.samplingTime
  }
}
