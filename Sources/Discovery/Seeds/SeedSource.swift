import Redirect
import Sys

/// The member source for `--vault-seed`, which `Inventory` calls. This folder learns the nodes from
/// their responses to `/v1/sys/leader`.
///
/// - A *hint* is what one node says about its leader.
/// - A *past leader* is a URL that a hint has named, including the current leader's.
///
/// The members are the seeds and the past leaders, so other standbys are unknown. Only a past
/// leader can become the target. Past leaders are asked for hints too, so discovery survives the
/// replacement of every seed.
///
/// The URL that a node names as leader gets no clients in these cases:
/// - Its name has several addresses, like a load balancer's.
/// - Both the active node and a standby respond there (`PastLeader.isBalancer`). SIGHUP resets
///   this.
/// - It is http, and the naming node is https.
/// - It is http, and clients need https: `--https` is set, or the redirector serves TLS without
///   `--allow-downgrade`. This case does not apply with `--target-template`.
///
/// Known limit: a load balancer that routes only to the active node goes unnoticed.
struct SeedSource: MemberSource {
  static let leadersMax = 16
  /// A former leader is forgotten once it has neither responded nor been named as leader for this
  /// long. The target is never forgotten, and nothing is forgotten while no node names a leader.
  static let memory = Duration.seconds(600)

  private let settings: NodeURLs
  private let requiresHTTPS: Bool
  private var known: [PastLeader]
  /// What each active or standby member last said about its leader.
  private var hints: [(from: NodeEndpoint, hint: LeaderHint)] = []
  /// The endpoint of the current target.
  private var current: NodeEndpoint?

  init(_ settings: NodeURLs, requiresHTTPS: Bool, leaders: [RedirectTarget], now: MonotonicTime) {
    self.settings = settings
    self.requiresHTTPS = requiresHTTPS
    let permitted = leaders.filter { $0.scheme == .https || !requiresHTTPS }
    known = permitted.suffix(Self.leadersMax).map { PastLeader($0, now: now) }
  }

  var followsLeaders: Bool { true }
  var faults: Set<DiscoveryFault> { Set(hints.compactMap(\.hint.fault)) }
  var leaders: [RedirectTarget] { known.map(\.url) }

  func hosts(_ dns: DNSCache) -> [String] { seedNames(dns).hosts + leaderNames(dns).hosts }
  func configuredHosts(_ dns: DNSCache) -> [String] { seedNames(dns).hosts }
  func isComplete(_ dns: DNSCache) -> Bool { true }

  func seedAddresses(_ dns: DNSCache) -> [SocketAddress] {
    // Skip this host's own name: it resolves to every local address, so it does not show which
    // address Vault uses.
    settings.addresses.map(\.target).filter { !dns[$0.host].isOwn }.flatMap { url in
      let hosts = url.isNumeric ? [url.host] : dns[url.host].onePerNode.map(\.address.host)
      return hosts.compactMap { SocketAddress(numeric: $0, port: url.port) }
    }
  }

  private func seedNames(_ dns: DNSCache) -> NameTable {
    NameTable(urls: settings.addresses.map(\.target), template: nil, dns: dns)
  }

  private func leaderNames(_ dns: DNSCache) -> NameTable {
    NameTable(urls: leaders, template: settings.template, dns: dns)
  }

  // MARK: Learning

  mutating func observe(
    leader result: OutboundResult, from endpoint: NodeEndpoint, now: MonotonicTime
  ) -> Bool {
    let hint = LeaderHint(result, from: endpoint.target, requiresHTTPS: requiresHTTPS)
    let oldHint = hints.first { $0.from == endpoint }?.hint
    let oldLeaders = known
    hints.removeAll { $0.from == endpoint }
    hints = hints.suffix(Prober.nodesMax) + [(endpoint, hint)]
    if let url = hint.leader {
      remember(url, byStandby: !hint.isSelf, now: now)
      // Leave `seenAt` alone if the hint comes from another cluster's leader. That leader keeps
      // naming itself, so it would otherwise never be forgotten.
      if !isForeignLeader(endpoint.target), let index = index(of: url) { known[index].seenAt = now }
      forgetOldLeaders(sparing: url, now: now)
    }
    if let index = index(of: endpoint.target) { known[index].record(hint, now: now) }
    return hint != oldHint || differs(from: oldLeaders)
  }

  mutating func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> Bool {
    current = probe.current
    let state = probe.report.state
    let oldHintCount = hints.count
    let oldLeaders = known
    if !state.isServing, !state.isProbeRejected { hints.removeAll { $0.from == probe.endpoint } }
    if let index = index(of: probe.endpoint.target) {
      known[index].record(probe.report)
      // Another cluster's leader must be forgotten eventually, even if it keeps responding.
      if state.isVaultRunning, !isForeignLeader(probe.endpoint.target) { known[index].seenAt = now }
    }
    return hints.count != oldHintCount || differs(from: oldLeaders)
  }

  mutating func reload(now: MonotonicTime) {
    for index in known.indices { known[index].forgetAlternations() }
  }

  private func index(of url: RedirectTarget) -> Int? { known.firstIndex { $0.url == url } }

  /// Whether `url` is a past leader whose cluster ID differs from the target's.
  private func isForeignLeader(_ url: RedirectTarget) -> Bool {
    func cluster(of url: RedirectTarget?) -> String? { known.first { $0.url == url }?.clusterID }
    guard let own = cluster(of: current?.target), let other = cluster(of: url) else { return false }
    return own != other
  }

  private func differs(from old: [PastLeader]) -> Bool {
    !known.elementsEqual(old) { $0.isEquivalent(to: $1) }
  }

  private mutating func remember(_ url: RedirectTarget, byStandby: Bool, now: MonotonicTime) {
    if !leaders.contains(url) { known.append(PastLeader(url, now: now)) }
    if let index = index(of: url) { known[index].recordMention(byStandby: byStandby, now: now) }
  }

  private mutating func forgetOldLeaders(sparing url: RedirectTarget, now: MonotonicTime) {
    let others = known.filter { $0.url != current?.target && $0.url != url }
    let excessCount = max(0, known.count - Self.leadersMax)
    let excess = others.sorted { $0.seenAt < $1.seenAt }.prefix(excessCount)
    let expired = others.filter { $0.seenAt + Self.memory <= now }
    let gone = (excess + expired).map(\.url)
    known.removeAll { gone.contains($0.url) }
  }

  // MARK: Listing

  func unlisted(_ member: Member, _ dns: DNSCache) -> Member {
    var member = member
    member.isListed = false
    return member
  }

  func list(_ dns: DNSCache) -> MemberList? {
    var members = members(dns)
    let probed = members.filter(\.isProbed).map(\.knownEndpoint)
    let hints = hints.filter { probed.contains($0.from) }.map(\.hint)
    let named = known.filter { leader in hints.contains { $0.leader == leader.url } }
    for index in members.indices where members[index].mayBeTarget {
      if named.contains(where: { $0.url == members[index].url }) { members[index].claim = .active }
    }

    var list = MemberList(members: members)
    if let problem = named.compactMap({ balancerProblem(of: $0, dns) }).first {
      // Add the remedy here, and not in `balancerProblem`, because that text is also shown in many
      // places as the member's rejection reason.
      list.warning = "\(problem): \(LeaderHint.fix)"
    } else {
      list.warning = hints.compactMap(\.problem).min()
    }
    let hasSeenLeader = known.contains { $0.clusterID != nil }
    if named.isEmpty, !hasSeenLeader, hints.contains(where: \.isBlank) {
      list.hint = "no seed names a leader: an election is in progress, or redact_addresses is on"
    }
    return list
  }

  /// The URLs that have been named as leader, and then the remaining seeds.
  private func members(_ dns: DNSCache) -> [Member] {
    let names = leaderNames(dns)
    var members: [Member] = []
    for leader in known {
      guard var member = NameTable.distinct(member(of: leader, names), from: members) else {
        continue
      }
      member.role = .learned
      member.hasStandby = leader.hasStandby
      members.append(member)
    }
    for var seed in seedNames(dns).members {
      guard
        let index = members.firstIndex(where: { $0.isSame(as: seed) || $0.target == seed.target })
      else {
        seed.role = .seed
        seed.claim = .none
        members.append(seed)
        continue
      }
      if members[index].role == .learned {
        members[index].role = .configured
        members[index].hasLeftDNS = seed.hasLeftDNS
      }
    }
    return members
  }

  /// Why the leader's address looks like a load balancer's; nil if it does not.
  private func balancerProblem(of leader: PastLeader, _ dns: DNSCache) -> String? {
    let url = leader.url
    if leader.isBalancer {
      return "\(url.authority) is the leader's address, but a standby responds there, as at a load "
        + "balancer"
    }
    guard dns[url.host].hasSeveralAddresses else { return nil }
    return "the leader's name \(url.host) has several addresses, like a load balancer's"
  }

  private func member(of leader: PastLeader, _ names: NameTable) -> Member {
    let url = leader.url
    guard let reason = balancerProblem(of: leader, names.dns) else {
      return names.singleMember(of: url)
    }
    let node = ActiveNode(target: url, name: url.origin)
    return names.dns.pinned(Member(node, claim: .excluded(Rejection(.address, reason))))
  }
}
