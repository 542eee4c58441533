import Redirect
import Sys

/// `--vault-seed`: the members are the seeds, and the nodes that members have named as leader. Only
/// the latter can become the target. Past leaders stay members, so every seed can be replaced.
struct SeedSource: MemberSource {
  static let leadersMax = 16
  /// A past leader is forgotten if it has not responded for this time, while others do.
  static let memory = Duration.seconds(600)

  private struct Leader {
    let url: RedirectTarget
    /// When it was last named, or responded.
    var seenAt: MonotonicTime
    var clusterID: String?
    var hasStandby = false
    var wasActive = false
    /// How often a standby has responded right after the active node, while this URL stayed the
    /// leader's. A real node that steps down can look like that once or twice.
    var alternations = 0

    var isBalancer: Bool { alternations >= 3 }
  }

  private let settings: NodeURLs
  private let requiresHTTPS: Bool
  private var known: [Leader]
  /// What each serving member last said about its leader.
  private var hints: [(from: NodeEndpoint, hint: LeaderHint)] = []
  /// The endpoint of the current target.
  private var current: NodeEndpoint?

  init(_ settings: NodeURLs, requiresHTTPS: Bool, leaders: [RedirectTarget], now: MonotonicTime) {
    (self.settings, self.requiresHTTPS) = (settings, requiresHTTPS)
    known = leaders.filter { $0.scheme == .https || !requiresHTTPS }.suffix(Self.leadersMax)
      .map { Leader(url: $0, seenAt: now) }
  }

  var leaders: [RedirectTarget] { known.map(\.url) }

  private func names(_ dns: DNSCache) -> (seeds: NameTable, leaders: NameTable) {
    (
      NameTable(urls: settings.addresses.map(\.target), template: nil, dns: dns),
      NameTable(urls: leaders, template: settings.template, dns: dns)
    )
  }

  func hosts(_ dns: DNSCache) -> [String] { names(dns).seeds.hosts + names(dns).leaders.hosts }
  func isComplete(_ dns: DNSCache) -> Bool { true }

  mutating func observe(
    leader result: OutboundResult, from endpoint: NodeEndpoint, now: MonotonicTime
  ) -> Bool {
    let hint = LeaderHint(result, from: endpoint.target, requiresHTTPS: requiresHTTPS)
    let old = (hints.first { $0.from == endpoint }?.hint, leaders)
    hints.removeAll { $0.from == endpoint }
    hints = hints.suffix(Prober.nodesMax) + [(endpoint, hint)]
    if let url = hint.leader { remember(url, isStandby: !hint.isSelf, now: now) }
    if let index = known.firstIndex(where: { $0.url == endpoint.target }), !known[index].isBalancer
    {
      if hint.leader != endpoint.target { known[index].alternations = 0 }
      if exchange(&known[index].wasActive, with: hint.isSelf), hint.leader == endpoint.target,
        !hint.isSelf
      {
        known[index].alternations += 1
        return true
      }
    }
    return old != (hint, leaders)
  }

  mutating func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> Bool {
    current = probe.current
    let (state, count) = (probe.report.state, hints.count)
    if !state.isServing, !state.isProbeRejected { hints.removeAll { $0.from == probe.endpoint } }
    guard let index = known.firstIndex(where: { $0.url == probe.endpoint.target }) else {
      return hints.count != count
    }
    if state.isReported || state.isProbeRejected { known[index].seenAt = now }
    if state == .active { known[index].wasActive = true }
    guard let id = probe.report.clusterID, exchange(&known[index].clusterID, with: id) ?? id != id
    else { return hints.count != count }
    known[index].hasStandby = false
    return true
  }

  /// The past leaders that follow it go too, or they would name it again.
  mutating func forget(_ url: RedirectTarget) -> Bool {
    let (followers, count) = (
      hints.filter { $0.hint.leader == url }.map(\.from.target), known.count
    )
    known.removeAll { $0.url == url || followers.contains($0.url) }
    return known.count < count
  }

  mutating func reload(now: MonotonicTime) {
    for index in known.indices { known[index].alternations = 0 }
  }

  private mutating func remember(_ url: RedirectTarget, isStandby: Bool, now: MonotonicTime) {
    if !leaders.contains(url) { known.append(Leader(url: url, seenAt: now)) }
    for index in known.indices where known[index].url == url {
      (known[index].seenAt, known[index].hasStandby) = (now, known[index].hasStandby || isStandby)
    }
    let others = known.filter { $0.url != current?.target && $0.url != url }
    let excess = others.sorted { $0.seenAt < $1.seenAt }.prefix(
      max(0, known.count - Self.leadersMax))
    let gone = (excess + others.filter { $0.seenAt + Self.memory <= now }).map(\.url)
    known.removeAll { gone.contains($0.url) }
  }

  func list(_ dns: DNSCache) -> MemberList? {
    let (names, seeds) = (names(dns).leaders, names(dns).seeds.members)
    var members: [Member] = []
    for leader in known {
      guard
        var member = member(of: leader, names).flatMap({ NameTable.distinct($0, from: members) })
      else { continue }
      member.isConfigured = seeds.contains { $0.isSame(as: member) || $0.target == member.target }
      (member.isLearned, member.hasStandby) = (!member.isConfigured, leader.hasStandby)
      members.append(member)
    }
    for var seed in seeds
    where !members.contains(where: { $0.isSame(as: seed) || $0.target == seed.target }) {
      seed.claim = .excluded(Rejection(.seed, "it is a seed, and not named as leader"))
      seed.isConfigured = true
      members.append(seed)
    }
    let probed = members.filter { $0.isConfigured || $0.claim.exclusion == nil }.map(
      \.knownEndpoint)
    let hints = hints.filter { probed.contains($0.from) }.map(\.hint)
    let named = known.filter { leader in hints.contains { $0.leader == leader.url } }
    for index in members.indices where members[index].claim == .none {
      let url = members[index].knownEndpoint?.target ?? members[index].target
      if named.contains(where: { $0.url == url }) { members[index].claim = .active }
    }
    let balancer = named.first(where: \.isBalancer).map { LeaderHint.balancerProblem($0.url) }
    let isBlank = named.isEmpty && hints.contains(where: \.isBlank)
    return MemberList(
      members: members, warning: balancer ?? hints.compactMap(\.problem).min() ?? names.warning,
      hint: isBlank && known.allSatisfy { $0.clusterID == nil }
        ? "no seed names a leader: an election is in progress, or redact_addresses is on" : nil)
  }

  private func member(of leader: Leader, _ names: NameTable) -> Member? {
    let url = leader.url
    guard leader.isBalancer || names.dns[url.host].isShared else {
      return names.members(of: url).first
    }
    let reason =
      leader.isBalancer
      ? LeaderHint.balancerProblem(url) : "\(url.host) has several addresses: \(LeaderHint.fix)"
    let member = Member(
      ActiveNode(target: url, name: url.origin), claim: .excluded(Rejection(.address, reason)))
    return names.dns.pinned(member)
  }
}
