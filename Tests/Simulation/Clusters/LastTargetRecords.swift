@testable import Discovery
import Redirect

/// Records which node is or was last the target, and when a response last confirmed it.
struct LastTargetRecords {
  private(set) var key: String?
  /// Where it was probed as the target.
  private(set) var endpoint: NodeEndpoint?
  /// It has reported another cluster since it was the target.
  private(set) var hasLeftCluster = false
  /// It has been excluded since it was this process's target, and not merely for maintenance.
  private(set) var wasExcluded = false
  private var url: RedirectTarget?
  /// No confirmation was later. Whatever made it the target counts as one.
  private var confirmedBy: Int64 = 0
  /// The last response in which a target of this process reported itself active.
  private var response: (key: String, at: Int64)?

  /// The next process knows the node only if the state file has it. That file has whole seconds, so
  /// a restored confirmation can seem up to a second newer.
  func restarted(isSaved: Bool) -> LastTargetRecords {
    var new = LastTargetRecords()
    guard isSaved else { return new }
    new.key = key
    new.confirmedBy = confirmedBy + 1000
    return new
  }

  mutating func confirm(now: Int64) { confirmedBy = now }

  mutating func reportedActive(_ target: String, now: Int64) {
    response = (target, now)
    confirmedBy = now
  }

  mutating func reportedOtherCluster() { hasLeftCluster = true }

  /// Takes the redirector's own verdict, since other rules check which nodes it excludes.
  mutating func noteExclusion(in world: ClusterWorld) {
    guard world.published == nil, let url else { return }
    let node = world.machine.decision.selection.nodes.first { $0.allTargets.contains(url) }
    if let exclusion = node?.claim.exclusion, exclusion.reason != .maintenance {
      wasExcluded = true
    }
  }

  mutating func published(_ target: String, in world: ClusterWorld) {
    key = target
    url = world.published?.target
    endpoint = world.published.flatMap(world.endpoint(of:))
    hasLeftCluster = false
    wasExcluded = false
  }

  /// `--stale-limit` has certainly passed.
  func hasExpired(in world: ClusterWorld) -> Bool {
    let limit = world.settings.staleSeconds * 1000
    return limit > 0 && world.now - confirmedBy > limit
  }

  /// It was this process's target, and `--stale-limit` has certainly not passed.
  func isFresh(in world: ClusterWorld) -> Bool {
    guard let response, response.key == key else { return false }
    let limit = world.settings.staleSeconds * 1000
    return limit == 0 || world.now - response.at < limit
  }
}
