@testable import Discovery

/// Records which node is or was last the target, and when a response last confirmed it.
struct LastTargetRecords {
  private(set) var key: String?
  /// Where it was probed as the target.
  private(set) var endpoint: NodeEndpoint?
  /// It has reported another cluster since it was the target.
  private(set) var hasLeftCluster = false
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

  mutating func published(_ target: String, at endpoint: NodeEndpoint?) {
    key = target
    self.endpoint = endpoint
    hasLeftCluster = false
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
