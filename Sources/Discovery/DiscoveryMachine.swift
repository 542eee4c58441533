import Redirect
import Sys
import Telemetry

/// Discovery without thread, sockets and clock: it returns requests and lookups, and is given their
/// results. Each event updates the inputs, and then one pass decides and publishes. Not thread-safe.
///
/// ```
/// MemberSource ─► Membership ─┐
/// DNSCache ───────────────────┼─► [Node] ─► ClusterAffinity ─► LeaderVote ─► Selection ─► Publisher
/// Prober ─────────────────────┘
/// ```
final class DiscoveryMachine {
  let publisher: Publisher
  private(set) var membership: Membership
  /// Nil if probes are off.
  private(set) var prober: Prober?
  private var source: any MemberSource
  private var dns: DNSCache
  private var affinity: ClusterAffinity
  private var vote: LeaderVote
  private var targets: TargetGuard
  private let configuration: DiscoveryConfiguration
  private let context: SourceContext
  /// The members have to be listed anew before the next decision.
  private var needsMembers = true
  /// The last process's target. It is used if the first query or probes fail.
  private var savedTarget: (member: Member, confirmed: Moment)?
  /// When each open request was sent.
  private var sentAt: [Query: MonotonicTime] = [:]
  /// The source's request, while its server's name is being resolved.
  private var unresolved: (request: OutboundRequest, deadline: MonotonicTime)?
  /// A server that closes idle connections must not cause a probe each time.
  private var connectionEnds = TokenBucket(capacity: 1, refill: .seconds(1))

  /// - Parameter random: returns numbers in 0..<1, for jitter.
  init(
    _ configuration: DiscoveryConfiguration, cell: ActiveNodeCell, log: Log,
    metrics: DiscoveryMetrics, random: @escaping () -> Double = { .random(in: 0..<1) }
  ) {
    let (now, saved, probes) = (cell.time.now(), configuration.saved, configuration.probeSettings)
    (self.configuration, targets) = (configuration, configuration.targets)
    context = SourceContext(
      log: DiscoveryLog(log, time: cell.time), metrics: metrics,
      userAgent: "vault-redirector/\(configuration.version)", random: random)
    source = configuration.makeSource(context, now: now.monotonic)
    dns = DNSCache(wantsNames: configuration.urls?.template?.usesNode == true, context)
    membership = Membership(
      isRegistry: source.isRegistry, isProbed: probes != nil, grace: configuration.vanishGrace)
    prober = probes.map {
      Prober(
        interval: $0.interval, configured: configuration.urls?.addresses.count ?? 0,
        followsLeaders: configuration.initialStatus.source == .seed)
    }
    affinity = ClusterAffinity(pinned: probes?.clusterID, current: saved.cluster)
    vote = LeaderVote(disowned: Set(saved.disowned.compactMap { URLParts($0).origin }))
    publisher = Publisher(configuration.initialStatus, cell: cell, context)
    if (probes?.clusterID?.lowercased()).map({ $0 == saved.cluster?.id }) ?? true {
      savedTarget = saved.target?.restored(now: now, staleLimit: configuration.staleLimit)
    }
    _ = listMembers(current: nil)
  }

  /// This machine's names and addresses, by which a redirect to ourselves is recognized.
  var localHosts: Set<String> { targets.localHosts }

  /// Everything has responded or failed once, so that one round cannot find out more.
  var isComplete: Bool {
    source.isComplete(dns) && dns.isComplete && prober?.isComplete != false
      && prober?.nodes.contains { $0.samplesLeft > 0 } != true
      // That is the health of a node whose cluster is undecided.
      && !publisher.decision.selection.nodes.contains { $0.state != nil && $0.health == .notProbed }
  }

  var savedState: SavedState {
    var state = SavedState(options: configuration.saved.options)
    state.target = savedTarget.map(SavedState.Target.init)
    if let member = publisher.decision.target, let time = publisher.status.lastKnown {
      state.target = SavedState.Target(member, confirmed: time)
    }
    (state.cluster, state.leaders) = (affinity.current, source.leaders.map(\.origin))
    state.disowned = vote.disowned.map(\.origin).sorted()
    return state
  }

  // MARK: Requests

  /// When to call `due` and `lookupsDue` again if no result comes before.
  var nextAt: MonotonicTime? {
    let times = [source.nextAt, prober?.nextAt, dns.nextAt, unresolved?.deadline, expiry, graceEnd]
    return needsMembers ? .zero : times.compactMap(\.self).min()
  }

  /// The requests to send now. The caller passes each result to `handle`.
  func due(now: Moment) -> [(query: Query, request: OutboundRequest)] {
    var due = sourceRequest(now: now).map { [(query: Query.source, request: $0)] } ?? []
    var hasChanged = prober?.advance(to: now.monotonic) ?? false
    if let expiry, expiry <= now.monotonic {
      membership.expire()
      prober?.markAllOverdue()
      publisher.expire()
      hasChanged = true
    }
    if let graceEnd, graceEnd <= now.monotonic {
      membership.endGrace()
      hasChanged = true
    }
    if hasChanged || needsMembers { update(now: now) }
    // A node can leave the list and return while a probe is open. It then gets that probe's result.
    for probe in prober?.due(now: now.monotonic) ?? [] where sentAt[.probe(probe)] == nil {
      let age = prober?.connectionAgeMax(at: probe.endpoint, hasTarget: publisher.published != nil)
      let request = configuration.probeSettings?.request(
        probe, userAgent: context.userAgent, connectionAgeMax: age ?? .zero)
      if let request { due.append((.probe(probe), request)) }
    }
    for (query, _) in due { sentAt[query] = now.monotonic }
    context.log.catchUp()
    return due
  }

  /// The source's request with its server's addresses. It fails if they do not come in time.
  private func sourceRequest(now: Moment) -> OutboundRequest? {
    let new = source.request(now: now.monotonic).map { ($0, now.monotonic + $0.connectTimeout) }
    guard case (var request, let deadline)? = unresolved.take() ?? new else { return nil }
    guard source.hosts(dns).contains(request.host) else { return request }
    request.addresses = dns.pinned(request.host)
    if !request.addresses.isEmpty { return request }
    let timeout = deadline <= now.monotonic ? "\(request.host): the lookup timed out" : nil
    if let reason = dns[request.host].failure ?? timeout {
      handle(.failure(OutboundFailure(kind: .unresolved, reason: reason)), of: .source, now: now)
    } else {
      unresolved = (request, deadline)
    }
    return nil
  }

  /// The names to resolve now. The caller passes the results to `handle`.
  func lookupsDue(now: Moment) -> [DNSQuery] { dns.due(now: now.monotonic) }

  /// When the known state becomes too old to use. The time also runs while the source seems to
  /// respond, since a hanging query is noticed late.
  private var expiry: MonotonicTime? {
    let status = publisher.status
    guard configuration.staleLimit > .zero, let last = status.lastKnown,
      publisher.published != nil || status.state == .silent
    else { return nil }
    return last.monotonic + configuration.staleLimit
  }

  private var graceEnd: MonotonicTime? {
    publisher.status.state == .current ? membership.graceEnd : nil
  }

  // MARK: Events

  func setLocalHosts(_ hosts: Set<String>, now: Moment) {
    guard exchange(&targets.localHosts, with: hosts) != hosts else { return }
    needsMembers = true
    update(now: now)
  }

  /// An open request has found no connection to reuse.
  func beganConnecting(_ query: Query) {
    if case .probe(.health(let endpoint)) = query { prober?.beganConnecting(to: endpoint) }
  }

  /// Probes all nodes at once if the idle connection to one has ended: it may have failed.
  func connectionEnded(_ query: Query, now: Moment) {
    guard case .probe = query, connectionEnds.take(now: now.monotonic) == nil else { return }
    prober?.scheduleNow(now.monotonic)
  }

  /// Rereads the token, and makes all requests and lookups due. The caller has cancelled the open
  /// requests.
  func reload(now: Moment) {
    (sentAt, unresolved, needsMembers) = ([:], nil, true)
    prober?.restart(now: now.monotonic)
    dns.resolveAll()
    source.reload(now: now.monotonic)
  }

  func handle(_ result: OutboundResult, of query: Query, now: Moment) {
    let sent = sentAt.removeValue(forKey: query) ?? now.monotonic
    var peer = publisher.status.source
    switch query {
    case .source: handleSource(result, now: now)
    case .probe(.health(let endpoint)):
      peer = .probe
      handleHealth(HealthReport(result), at: endpoint, sent: sent, now: now)
    case .probe(.leader(let endpoint)):
      if peer != .seed { peer = .probe }
      guard prober?.node(at: endpoint) != nil else { break }
      prober?.record(leader: result, at: endpoint, now: now.monotonic)
      if source.observe(leader: result, from: endpoint, now: now.monotonic) { needsMembers = true }
    }
    context.metrics.count(result, of: peer, took: now.monotonic - sent)
    update(now: now)
  }

  /// Handles several lookups at once, because each decision looks at all members.
  func handle(_ lookups: [Resolver.Finished], now: Moment) {
    guard !lookups.isEmpty else { return }
    for (query, result) in lookups {
      context.metrics.count(result)
      dns.update(result, of: query.host, now: now.monotonic)
    }
    needsMembers = true
    update(now: now)
  }

  private func handleHealth(
    _ report: HealthReport, at endpoint: NodeEndpoint, sent: MonotonicTime, now: Moment
  ) {
    guard let old = prober?.node(at: endpoint) else { return }
    publisher.probed(old, report.state, now: now.monotonic)
    prober?.record(report, at: endpoint, sent: sent, now: now.monotonic, random: context.random())
    let current = publisher.decision.target?.knownEndpoint
    let outcome = ProbeOutcome(endpoint: endpoint, report: report, current: current)
    if dns.observe(outcome, now: now.monotonic) { needsMembers = true }
    if source.observe(outcome, now: now.monotonic) { needsMembers = true }
    if !source.isRegistry, report.state.isReported {
      // Another node's response does not confirm the target.
      publisher.succeed(at: now, membership.list?.warning, confirms: publisher.published == nil)
    }
  }

  private func handleSource(_ result: OutboundResult, now: Moment) {
    switch source.handle(result, now: now.monotonic) {
    case nil: break
    case .failure(let reason):
      publisher.fail(reason)
      for host in source.hosts(dns) { dns.resolveSoon(host, now: now.monotonic) }
    case .members(let list):
      publisher.listed(list, after: membership.list, isProbed: prober != nil, at: now)
      let old = membership.list?.members
      guard membership.update(list, hasTarget: publisher.published != nil) else { return }
      needsMembers = true
      prober?.scheduleNow(now.monotonic)
      // A node that was replaced has its old name at a new address.
      for member in list.members where old != list.members {
        dns.resolveSoon(member.target.host, now: now.monotonic)
      }
    }
  }

  // MARK: The pass

  private func update(now: Moment) {
    var current = publisher.hasExpired ? nil : publisher.decision.target
    if needsMembers { current = listMembers(current: current) }
    if !source.isRegistry { publisher.warn(membership.list?.warning) }
    // Without a registry, discovery has failed when no node responds.
    if !source.isRegistry, let prober, prober.isComplete, !prober.hasResponse {
      publisher.fail(prober.failures)
    }
    if publisher.status.state != .starting, let saved = savedTarget.take(),
      publisher.status.state == .silent,
      current == nil
    {
      publisher.restore(confirmed: saved.confirmed)
      current = listMembers(current: prober?.node(at: saved.member.target)?.member ?? saved.member)
    }
    let decision = decide(current: current, now: now.monotonic)
    let activeAt = decision.target.flatMap { prober?.node(at: $0.target)?.activeAt }
    needsMembers = decision.target?.node != current?.node
    publisher.publish(decision, activeAt: activeAt, now: now)
    // What the next pass learns from this one.
    if needsMembers {
      membership.track(nil, now: now.monotonic)
      if let host = decision.target?.target.host { dns.resolveSoon(host, now: now.monotonic) }
    }
    for node in decision.disowned
    where node.isLearned && vote.isLongDisowned(node.target, now: now.monotonic) {
      let url = prober?.node(at: node.target)?.member.knownEndpoint?.target
      if source.forget(url ?? node.target) { needsMembers = true }
    }
  }

  /// The member with its addresses, and excluded if it is forbidden.
  private func prepared(_ member: Member) -> Member {
    targets.applied(to: prober == nil ? member : dns.pinned(member))
  }

  /// Tells the prober whom to probe, and the DNS cache which names to resolve.
  ///
  /// - Returns: the current target as it is described now; nil if it leads to another host now.
  private func listMembers(current old: Member?) -> Member? {
    needsMembers = false
    targets.found = dns.addresses
    if let list = source.list(dns) { _ = membership.update(list, hasTarget: old != nil) }
    var members = membership.probeable.map(prepared)
    var current = old.map { old in membership.member(at: old.target) ?? old }
    if let old = old.map(prepared), prober != nil {
      let index =
        members.firstIndex { $0.target == old.target } ?? members.firstIndex { $0.isSame(as: old) }
      var member = index.map { members.remove(at: $0) } ?? prepared(source.renewed(old, dns))
      member.isListed = index != nil || source.isRegistry
      // It is probed even if it is no longer listed, and first, since only the first members are.
      members.insert(member, at: 0)
      let isSame = member.isSame(as: old) || old.knownEndpoint == nil
      current = isSame && (member.node == old.node || member.claim.exclusion == nil) ? member : nil
    }
    prober?.replace(members.filter { $0.isConfigured || $0.claim.exclusion == nil })
    let probed = prober?.nodes.map(\.member) ?? []
    let dialed = probed.map { $0.knownEndpoint?.target ?? $0.target }.filter { !$0.isNumeric }.map(
      \.host)
    // A target may be this redirector itself. Routes of standbys too, so that a failover waits for
    // no lookup.
    let all = [current].compactMap(\.self) + (membership.list?.members ?? []) + probed
    let routed =
      configuration.findsRoutes ? all.prefix(Resolver.threadsMax + 1).compactMap(Routing.name) : []
    let checked = all.map(\.target).filter {
      targets.wantsAddresses(of: $0) || (!$0.isNumeric && $0 == current?.target)
    }.map(\.host)
    dns.replace(dialed: Set(source.hosts(dns) + dialed), others: Set(checked + routed))
    return current
  }

  private func decide(current: Member?, now: MonotonicTime) -> Decision {
    membership.track(current?.target, now: now)
    let members = membership.members(
      and: (prober?.nodes.map(\.member) ?? []) + [current].compactMap(\.self))
    var nodes = members.map { member in
      var node = Node(prepared(member), prober)
      node.isClaiming = member.claim == .active || node.health == .active
      return node
    }
    var decision = Decision(list: membership.list)
    if let probed = prober {
      let expectsMore = !source.isComplete(dns) || nodes.contains(where: \.awaitsLeader)
      prober?.foreign = affinity.apply(
        to: &nodes, probed, current: current?.node, expectsMore: expectsMore, now: now)
      vote.apply(to: &nodes, current: current?.target, now: now)
      prober?.disowned = vote.disowned
    }
    decision.selection = Selection(
      nodes: nodes, published: current?.node,
      isIncomplete: membership.isUnknown || !source.isComplete(dns) || prober?.isComplete == false)
    decision.target = current
    if case .publish(let node) = decision.selection.outcome {
      decision.isConclusive = true
      decision.target = members.first { $0.target == node?.target }.map(prepared)
      let chosen = nodes.first { $0.target == node?.target }
      decision.replacedCluster = affinity.follow(chosen?.clusterID, nodes)
    }
    (decision.clusters, decision.cluster) = (affinity.clusters, affinity.current?.id)
    decision.disowned = nodes.filter { $0.health == .active && vote.disowned.contains($0.target) }
    decision.warnings = warnings(of: decision)
    guard let target = decision.target else { return decision }
    decision.isSuspect = prober?.isSuspect(target.target) ?? false
    if configuration.findsRoutes {
      decision.routing = Routing(target, targets) { dns[$0].isComplete }
    }
    return decision
  }

  private func warnings(of decision: Decision) -> [DiscoveryWarning] {
    var warnings: [DiscoveryWarning] =
      affinity.others.isEmpty ? [] : [.otherClusters(affinity.others)]
    let (selection, target) = (decision.selection, decision.target?.target)
    // In a failover, the old leader's last response is out of date until it has been queried again.
    let isSettled = !selection.nodes.contains(where: \.awaitsLeader)
    let others = (isSettled ? selection.candidates.distinct : []).filter { $0.target != target }
    let names = (decision.disowned + (selection.candidates.distinct.count > 1 ? others : [])).map(
      \.node.name)
    if !names.isEmpty { warnings.append(.otherActiveNodes(names)) }
    guard let target else { return warnings }
    if prober?.isLastKnownNode(target) == true { warnings.append(.lastKnownNode) }
    if dns[target.host].failure != nil { warnings.append(.unresolvedTarget(target.host)) }
    return warnings
  }
}

/// Identifies an open request.
enum Query: Hashable, Sendable {
  case source
  case probe(Probe)
}
