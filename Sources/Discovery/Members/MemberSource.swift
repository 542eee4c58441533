import Redirect
import Sys

/// Finds the members of a cluster. It does no I/O: it returns requests, and is given their results.
protocol MemberSource {
  /// Whether the source tracks the members' state itself, as Consul does. If so:
  ///
  /// - its responses confirm the target;
  /// - its list expires;
  /// - a missing member has been deregistered.
  ///
  /// With any other source, only probes tell whether discovery works.
  var isRegistry: Bool { get }
  /// Whether the source finds members by querying the nodes for their leader.
  var followsLeaders: Bool { get }
  /// The leaders that the source has learned, for the state file.
  var leaders: [RedirectTarget] { get }
  /// When to call `request` again if no result comes before.
  var nextAt: MonotonicTime? { get }
  /// The token file, if the caller must read it and pass it to `handle(token:)` before the next
  /// `request`.
  var tokenFileDue: String? { get }
  var faults: Set<DiscoveryFault> { get }
  /// Where the seeds are, with their ports.
  func seedAddresses(_ dns: DNSCache) -> [SocketAddress]

  /// The host names that the source needs resolved.
  func hosts(_ dns: DNSCache) -> [String]
  /// The names among `hosts` that come from the options.
  func configuredHosts(_ dns: DNSCache) -> [String]
  /// Whether the source has found its members, or has tried each of its servers or names once.
  func isComplete(_ dns: DNSCache) -> Bool
  /// The members as they are known now. Nil for Consul, whose lists are returned by `handle`.
  func list(_ dns: DNSCache) -> MemberList?
  /// Returns the current target as it should be probed once the list no longer has it.
  func unlisted(_ member: Member, _ dns: DNSCache) -> Member
  /// Takes the target that was read from the state file, and adds what that file lacks, such as
  /// the host name under which the target was probed.
  func restored(_ saved: Member) -> Member

  /// The request that is due, if any. A source has at most one open request.
  mutating func request(now: MonotonicTime) -> OutboundRequest?
  mutating func handle(_ result: OutboundResult, now: MonotonicTime) -> SourceUpdate?
  mutating func handle(token: Result<String, DiscoveryError>, now: MonotonicTime)
  /// Starts over. The caller has cancelled the source's open request.
  mutating func reload(now: MonotonicTime)

  /// Learns from a probe. Both `observe` methods return whether `list` may have changed.
  mutating func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> Bool
  mutating func observe(leader: OutboundResult, from endpoint: NodeEndpoint, now: MonotonicTime)
    -> Bool
}

extension MemberSource {
  var isRegistry: Bool { false }
  var followsLeaders: Bool { false }
  var leaders: [RedirectTarget] { [] }
  var nextAt: MonotonicTime? { nil }
  var tokenFileDue: String? { nil }
  var faults: Set<DiscoveryFault> { [] }
  func seedAddresses(_ dns: DNSCache) -> [SocketAddress] { [] }
  func handle(token: Result<String, DiscoveryError>, now: MonotonicTime) {}
  func configuredHosts(_ dns: DNSCache) -> [String] { hosts(dns) }
  func list(_ dns: DNSCache) -> MemberList? { nil }
  func unlisted(_ member: Member, _ dns: DNSCache) -> Member { member }
  func restored(_ saved: Member) -> Member { saved }
  func request(now: MonotonicTime) -> OutboundRequest? { nil }
  func handle(_ result: OutboundResult, now: MonotonicTime) -> SourceUpdate? { nil }
  func reload(now: MonotonicTime) {}
  func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> Bool { false }
  func observe(leader: OutboundResult, from endpoint: NodeEndpoint, now: MonotonicTime) -> Bool {
    false
  }
}

typealias OutboundResult = Result<OutboundResponse, OutboundFailure>

struct SourceContext {
  let log: DiscoveryLog
  let metrics: DiscoveryMetrics
  let userAgent: String
  /// Returns numbers in 0..<1, for jitter.
  let random: () -> Double
  /// Returns the local address from which `peer` is reached. It asks the routing table, which does
  /// not block.
  var sourceAddress: (_ peer: SocketAddress) -> SocketAddress? = Sys.sourceAddress(towards:)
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

struct MemberList: Equatable, Sendable {
  /// The most members in a list. The limit is needed because each probe result causes a loop over
  /// all members.
  static let membersMax = 1000

  /// Each member has a different redirect URL. If there are too many members, only the first are
  /// probed.
  var members: [Member]
  var completeness = Completeness.complete
  /// Consul's own view, for display. It includes nodes without a usable target.
  var entries: [Entry] = []
  /// A problem to report although there is a list, such as that the list is partial.
  var warning: String?
  /// Why the list may lack the active node. It is shown only while there is no target.
  var hint: String?
  /// The ID of the check that marks the active node, if no instance has that check.
  var missingCheck: String?
  /// Consul's index of the list.
  var index: UInt64?

  enum Completeness: Equatable, Sendable {
    case complete
    /// These members exist, and others may too: ACLs hide some, or Consul is rebuilding its
    /// catalog.
    case partial
    /// The list may be outdated: the responding Consul server has lost its leader.
    case stale
  }

  /// One instance that Consul lists.
  struct Entry: Equatable, Sendable {
    let name: String
    /// The entry's redirect URL; nil without a usable address. Several entries may share a URL.
    let target: RedirectTarget?
    let role: NodeState
    let checks: String
    let link: Link
    /// A tag of `--require-tag` that the entry would lack even as the leader, so it cannot get
    /// clients.
    let missingTag: String?
    /// The ID of the check that marks the active node, if this entry lacks that check.
    let missingCheck: String?
    /// Vault has registered its own check for another entry, but not for this entry.
    let lacksVaultsOwnCheck: Bool
  }

  enum Link: Equatable, Sendable {
    case member(RedirectTarget)
    /// Why the entry is no member.
    case unusable(String)
  }

  var hasActive: Bool { members.contains { $0.claim == .active } }
}
