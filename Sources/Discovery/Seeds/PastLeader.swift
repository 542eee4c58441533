import Redirect
import Sys

/// A URL that a node has named as its leader.
///
/// If the active node and a standby take turns responding at this URL, the URL is a load
/// balancer's. An *alternation* is one such turn: the active node responds, and then a standby
/// responds and names this same URL as leader.
struct PastLeader {
  /// How long an entry of `alternations` counts as evidence that this URL is a load balancer. A
  /// load balancer's URL is no longer probed, unless it is also a seed. So without this expiry, the
  /// URL would stay excluded.
  static let evidenceTime = Duration.seconds(120)
  /// The URL counts as a load balancer after this many `alternations` between the active node and a
  /// standby. A real node that steps down can cause one or two.
  private static let alternationsMin = 3

  let url: RedirectTarget
  /// When a node last named this URL as leader, or Vault last responded at this URL.
  var seenAt: MonotonicTime
  private(set) var clusterID: String?
  private(set) var hasStandby = false
  private var wasActive = false
  /// The times of the latest alternations. Each is evidence of a load balancer: a standby responded
  /// at this URL right after the active node did.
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

  /// Records this URL's response to `/v1/sys/leader`.
  mutating func record(_ hint: LeaderHint, now: MonotonicTime) {
    if hint.leader != url {
      if !isBalancer { alternations = [] }
    } else if wasActive, !hint.isSelf {
      alternations = alternations.suffix(Self.alternationsMin - 1) + [now]
    }
    wasActive = hint.isSelf
  }

  /// Records this URL's response to `/v1/sys/health`.
  mutating func record(_ report: HealthReport) {
    if report.state == .active { wasActive = true }
    // A leader that has lost its storage responds with 500. Until its lock expires, it then
    // responds as a standby that names itself as leader. Clear `wasActive`, or that would count as
    // evidence of a load balancer.
    if case .internalError = report.state { wasActive = false }
    guard let id = report.clusterID else { return }
    if clusterID != nil, clusterID != id { hasStandby = false }
    clusterID = id
  }

  mutating func forgetAlternations() { alternations = [] }

  /// Whether `SeedSource` would build the same member from `other` as from this value.
  func isEquivalent(to other: PastLeader) -> Bool {
    url == other.url && clusterID == other.clusterID && hasStandby == other.hasStandby
      && isBalancer == other.isBalancer
  }
}
