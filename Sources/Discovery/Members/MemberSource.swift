import Redirect
import Sys

/// Finds the members of a cluster. It does no I/O: it returns requests and lookups, and is given
/// their results.
protocol MemberSource {
  /// Whether it tracks the members' state itself, as Consul does. Its responses then confirm the
  /// target, its list expires, and a missing member has been deregistered. Otherwise only probes
  /// tell whether discovery works.
  var isRegistry: Bool { get }
  /// The members that are known before any request.
  var initialList: MemberList? { get }
  /// Whether everything has been tried once.
  var isComplete: Bool { get }
  /// When to call `requests` and `lookups` again if no result comes before.
  var nextAt: MonotonicTime? { get }

  /// The requests that are due. `take` gets each result with the same `id`.
  mutating func requests(now: MonotonicTime) -> [(id: Int, request: OutboundRequest)]
  mutating func take(_ result: OutboundResult, id: Int, now: MonotonicTime) -> SourceUpdate?
  mutating func lookups(now: MonotonicTime) -> [DNSQuery]
  mutating func take(_ result: DNSResult, of query: DNSQuery, now: MonotonicTime) -> SourceUpdate?
  /// Learns from the probe of a member.
  mutating func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> SourceUpdate?
  /// Describes the current target anew when the list no longer has it.
  func renewed(_ member: Member) -> Member
  /// Starts over. Open requests have been cancelled.
  mutating func reload(now: MonotonicTime)
}

extension MemberSource {
  var isRegistry: Bool { false }
  var initialList: MemberList? { nil }
  func requests(now: MonotonicTime) -> [(id: Int, request: OutboundRequest)] { [] }
  func take(_ result: OutboundResult, id: Int, now: MonotonicTime) -> SourceUpdate? { nil }
  func lookups(now: MonotonicTime) -> [DNSQuery] { [] }
  func take(_ result: DNSResult, of query: DNSQuery, now: MonotonicTime) -> SourceUpdate? { nil }
  func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> SourceUpdate? { nil }
  func renewed(_ member: Member) -> Member { member }
}

typealias OutboundResult = Result<OutboundResponse, OutboundFailure>

/// What every source is given.
struct SourceContext {
  let log: DiscoveryLog
  let metrics: DiscoveryMetrics
  /// The value of `User-Agent`.
  let userAgent: String
  /// Returns numbers in 0..<1, for jitter.
  let random: () -> Double
}

struct ProbeOutcome {
  let endpoint: NodeEndpoint
  let report: HealthReport
  /// The endpoint of the current target; nil if there is none.
  let current: NodeEndpoint?
}

enum SourceUpdate {
  case members(MemberList)
  /// Nothing new is known, for this reason.
  case failure(String)
}

/// The members that a source has found.
struct MemberList: Equatable, Sendable {
  /// The most members of a list. Each probe result is judged together with all of them.
  static let membersMax = 1000

  /// No two have the same target. If there are too many to probe, the first ones are.
  var members: [Member]
  var completeness = Completeness.complete
  /// A registry's own view, for display. It includes nodes without a usable target.
  var entries: [Entry] = []
  /// What is wrong, although there is a list.
  var warning: String?
  /// Why the list may lack the active node. It is shown only while there is no target.
  var hint: String?
  /// The registry's version of the list.
  var index: UInt64?

  enum Completeness: Equatable, Sendable {
    case complete
    /// These members exist, and others may, too: ACLs hide some, or the registry is rebuilding.
    case partial
    /// These members existed earlier: the responding server has lost its leader.
    case stale
  }

  struct Entry: Equatable, Sendable {
    let name: String
    /// `host:port`; nil if there is no usable address.
    let address: String?
    let role: NodeState
    /// A summary of its health checks.
    let checks: String
    let link: Link
  }

  enum Link: Equatable, Sendable {
    case member(RedirectTarget)
    /// Why the entry is no member.
    case unusable(String)
  }

  var hasActive: Bool { members.contains { $0.claim == .active } }
}
