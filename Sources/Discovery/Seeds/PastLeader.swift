import Redirect
import Sys

/// A URL that a node has named as its leader.
///
/// If the active node and a standby take turns to respond at this URL, it is a load balancer's.
/// Each such turn is an alternation.
struct PastLeader {
  /// How long an alternation counts. A URL that is excluded is not probed, so only time can clear it.
  static let evidenceTime = Duration.seconds(120)
  /// A real node that steps down can alternate once or twice.
  private static let alternationsMin = 3

  let url: RedirectTarget
  /// When it was last named, or responded.
  var seenAt: MonotonicTime
  private(set) var clusterID: String?
  private(set) var hasStandby = false
  private var wasActive = false
  /// When a standby responded right after the active node, while this URL stayed the leader's.
  private var alternations: [MonotonicTime] = []

  init(_ url: RedirectTarget, now: MonotonicTime) {
    self.url = url
    seenAt = now
  }

  var isBalancer: Bool { alternations.count >= Self.alternationsMin }

  mutating func recordMention(byStandby: Bool, now: MonotonicTime) {
    if byStandby { hasStandby = true }
    alternations.removeAll { now - $0 >= Self.evidenceTime }
  }

  /// Its own response to `/v1/sys/leader`.
  mutating func record(_ hint: LeaderHint, now: MonotonicTime) {
    if hint.leader != url {
      if !isBalancer { alternations = [] }
    } else if wasActive, !hint.isSelf {
      alternations = alternations.suffix(Self.alternationsMin - 1) + [now]
    }
    wasActive = hint.isSelf
  }

  /// Its own response to `/v1/sys/health`.
  mutating func record(_ report: HealthReport) {
    if report.state == .active { wasActive = true }
    // After it has lost its storage, a former leader names itself until its lock expires.
    if case .internalError = report.state { wasActive = false }
    guard let id = report.clusterID else { return }
    if clusterID != nil, clusterID != id { hasStandby = false }
    clusterID = id
  }

  mutating func forgetAlternations() { alternations = [] }

  /// Whether `SeedSource` lists the same member for both.
  func isEquivalent(to other: PastLeader) -> Bool {
    url == other.url && clusterID == other.clusterID && hasStandby == other.hasStandby
      && isBalancer == other.isBalancer
  }
}
