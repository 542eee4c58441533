import Redirect
import Sys

/// When a node was probed, and what is still to come, as a decision sees it.
struct ProbeHistory: Equatable {
  /// A slow address gets no longer than this for its samples.
  private static let samplingTime = Duration.seconds(2)

  /// When the last probes ended, the newest last.
  let endTimes: [MonotonicTime]
  /// When the last probe was sent to which Vault responded.
  let respondedAt: MonotonicTime
  /// When it last reported itself active.
  let activeAt: MonotonicTime?
  /// It has no address, and the lookup for one has failed.
  let isUnresolvable: Bool
  let hasCluster: Bool
  /// A seed may be a load balancer, and one response then says little about the nodes behind it.
  let mayBeBalancer: Bool
  let hasLeaderQuery: Bool
  /// A probe is open, and not late.
  let isResultImminent: Bool
  let suspicion: Suspicion
  /// With seeds: nothing else responds that could name a successor of this node.
  let isLastKnownNode: Bool
  /// See `ClusterPath.mayBeSplit`.
  let mayBeBeyondPartition: Bool

  /// Whether all that serves at its address has been probed since `time`.
  func isProbed(since time: MonotonicTime) -> Bool {
    guard let last = endTimes.last else { return isUnresolvable }
    guard mayBeBalancer else { return last >= time }
    let hasAllSamples = endTimes.count { $0 >= time } == ProbedNode.samples && !hasLeaderQuery
    return hasAllSamples || last >= time + Self.samplingTime
  }
}
