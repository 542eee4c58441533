import Redirect
import Sys

/// `--vault-seed`: the members are the seeds, and the nodes that members have named as leader. Only
/// the latter can become the target. Past leaders stay members, so every seed can be replaced.
///
/// A request for `/v1/sys/leader` follows each probe that finds a node serving. So it has the
/// prober's pace: slow while there is a target, and fast during an election.
struct SeedSource: MemberSource {
  static let leadersMax = 16
  /// A past leader is forgotten if it has not responded for this time, while others do.
  static let memory = Duration.seconds(600)
  /// The pause between two requests to the current target, which is probed much more often.
  private static let targetInterval = Duration.seconds(10)

  private struct Leader {
    let url: RedirectTarget
    /// When it was last named, or responded.
    var seenAt: MonotonicTime
    var clusterID: String?
  }

  /// A member that is asked for its leader.
  private struct Contact {
    enum Request: Equatable { case idle, due, open(id: Int) }

    let endpoint: NodeEndpoint
    var request = Request.idle
    var sentAt: MonotonicTime?
    /// The end of the back-off after a rate limit.
    var earliest = MonotonicTime.zero
    /// Nil before its first result.
    var hint: LeaderHint?
  }

  private let probes: ProbeSettings
  private let requiresHTTPS: Bool
  private let context: SourceContext
  private var seedNames: NameTable
  private var leaderNames: NameTable
  private var leaders: [Leader] = []
  private var contacts: [Contact] = []
  /// The endpoint of the current target.
  private var current: NodeEndpoint?
  private var lastID = 0

  init(_ seeds: NodeURLs, requiresHTTPS: Bool, _ context: SourceContext) {
    probes = seeds.probes
    self.requiresHTTPS = requiresHTTPS
    self.context = context
    seedNames = NameTable(seeds.addresses, template: nil, context)
    leaderNames = NameTable([], template: seeds.template, context)
  }

  var initialList: MemberList? { list }
  var isComplete: Bool { contacts.allSatisfy { $0.hint != nil } }

  var nextAt: MonotonicTime? {
    let request = contacts.contains { $0.request == .due } ? MonotonicTime.zero : nil
    return [request, seedNames.nextAt, leaderNames.nextAt].compactMap(\.self).min()
  }

  mutating func requests(now: MonotonicTime) -> [(id: Int, request: OutboundRequest)] {
    let age = current == nil ? Probe.searchConnectionAgeMax : Probe.connectionAgeMax
    return contacts.indices.filter { contacts[$0].request == .due }.map { index in
      lastID += 1
      (contacts[index].request, contacts[index].sentAt) = (.open(id: lastID), now)
      let probe = Probe.leader(contacts[index].endpoint)
      return (lastID, probes.request(probe, userAgent: context.userAgent, connectionAgeMax: age))
    }
  }

  mutating func take(_ result: OutboundResult, id: Int, now: MonotonicTime) -> SourceUpdate? {
    guard let index = contacts.firstIndex(where: { $0.request == .open(id: id) }) else {
      return nil
    }
    let hint = LeaderHint(
      result, from: contacts[index].endpoint.target, requiresHTTPS: requiresHTTPS)
    let old = (contacts[index].hint, leaders.map(\.url))
    (contacts[index].request, contacts[index].hint) = (.idle, hint)
    if case .success(let response) = result, response.status == 429 {
      contacts[index].earliest = now + Probe.backoff(retryAfter: response.retryAfter)
    }
    if let url = hint.leader { remember(url, now: now) }
    return old == (hint, leaders.map(\.url)) ? nil : update()
  }

  mutating func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> SourceUpdate? {
    current = probe.current
    let changes = [seedNames.observe(probe, now: now), leaderNames.observe(probe, now: now)]
    let state = probe.report.state
    if let index = leaders.firstIndex(where: { $0.url == probe.endpoint.target }) {
      if state.isReported || state.isTurnedAway { leaders[index].seenAt = now }
      if let id = probe.report.clusterID, exchange(&leaders[index].clusterID, with: id) ?? id != id
      {
        // Another cluster's node has got the address. It was never named to us.
        leaders.remove(at: index)
        return update()
      }
    }
    let index = contacts.firstIndex { $0.endpoint == probe.endpoint }
    guard state.isServing else {
      if let index, !state.isTurnedAway {
        contacts.remove(at: index)
        return update()
      }
      return changes.contains(true) ? update() : nil
    }
    if let index {
      let isTarget = probe.endpoint == current && state == .active
      let next = contacts[index].sentAt.map { isTarget ? $0 + Self.targetInterval : $0 } ?? .zero
      if contacts[index].request == .idle, now >= max(next, contacts[index].earliest) {
        contacts[index].request = .due
      }
    } else {
      contacts.append(Contact(endpoint: probe.endpoint, request: .due))
    }
    return nil
  }

  mutating func lookups(now: MonotonicTime) -> [DNSQuery] {
    seedNames.due(now: now) + leaderNames.due(now: now)
  }

  mutating func take(_ result: DNSResult, of query: DNSQuery, now: MonotonicTime) -> SourceUpdate? {
    let isSeed = seedNames.take(result, of: query, now: now)
    return leaderNames.take(result, of: query, now: now) || isSeed ? update() : nil
  }

  mutating func reload(now: MonotonicTime) {
    seedNames.resolveAgain(now: now)
    leaderNames.resolveAgain(now: now)
    for index in contacts.indices { contacts[index].request = .due }
  }

  private mutating func remember(_ url: RedirectTarget, now: MonotonicTime) {
    if let index = leaders.firstIndex(where: { $0.url == url }) {
      leaders[index].seenAt = now
    } else {
      leaders.append(Leader(url: url, seenAt: now))
    }
    let others = leaders.filter { $0.url != current?.target && $0.url != url }
    let excess = others.sorted { $0.seenAt < $1.seenAt }.prefix(
      max(0, leaders.count - Self.leadersMax))
    let gone = (excess + others.filter { $0.seenAt + Self.memory <= now }).map(\.url)
    leaders.removeAll { gone.contains($0.url) }
  }

  private mutating func update() -> SourceUpdate {
    leaderNames.replace(leaders.map(\.url), known: seedNames.names)
    let endpoints = list.members.compactMap(\.knownEndpoint)
    contacts.removeAll { !endpoints.contains($0.endpoint) }
    return .members(list)
  }

  private var list: MemberList {
    let hints = contacts.compactMap(\.hint)
    let seeds = seedNames.members
    var members: [Member] = []
    for name in leaderNames.names {
      guard var member = member(of: name).flatMap({ NameTable.distinct($0, from: members) }) else {
        continue
      }
      if member.claim == .none, hints.contains(where: { $0.leader == name.url }) {
        member.claim = .active
      }
      member.isConfigured = seeds.contains { $0.isSame(as: member) || $0.target == member.target }
      members.append(member)
    }
    for var seed in seeds
    where !members.contains(where: { $0.isSame(as: seed) || $0.target == seed.target }) {
      seed.claim = .excluded(Rejection(.seed, "it is a seed, and not named as leader"))
      seed.isConfigured = true
      members.append(seed)
    }
    let isBlank = leaders.isEmpty && hints.contains(where: \.isBlank)
    return MemberList(
      members: members, warning: hints.lazy.compactMap(\.problem).first ?? leaderNames.warning,
      hint: isBlank
        ? "no seed names a leader: an election is in progress, or redact_addresses is on" : nil)
  }

  private func member(of leader: ResolvedName) -> Member? {
    guard leader.isShared else { return leaderNames.members(of: leader).first }
    let reason = "\(leader.url.host) has several addresses: \(LeaderHint.fix)"
    return Member(
      ActiveNode(target: leader.url, name: leader.url.origin),
      claim: .excluded(Rejection(.address, reason)))
  }
}
