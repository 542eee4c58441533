import Redirect
import Sys
import Telemetry

/// Discovery without thread, sockets and clock: it returns requests, takes their results, and
/// publishes the target. Not thread-safe.
///
/// ```
/// MemberSource ─► Membership ─► Prober ─► ClusterAffinity ─► Selection ─► Publisher
/// ```
final class DiscoveryMachine {
  let publisher: Publisher
  private(set) var membership: Membership
  /// Nil if probes are off.
  private(set) var prober: Prober?
  private(set) var selection = Selection(nodes: [], published: nil)
  private var source: any MemberSource
  private var affinity: ClusterAffinity
  private var targets: TargetGuard
  private var targetHosts = TargetHosts()
  private let probes: ProbeSettings?
  private let staleLimit: Duration
  private let findsRoutes: Bool
  /// The last description of the target, for its route. It outlives a deregistration.
  private var routed: Member?
  private let context: SourceContext
  /// When each open request was sent.
  private var sentAt: [Query: MonotonicTime] = [:]
  private var openLookups: Set<DNSQuery> = []
  /// A server that closes idle connections must not cause a probe each time.
  private var connectionEnds = TokenBucket(capacity: 1, refill: .seconds(1))

  /// - Parameter random: returns numbers in 0..<1, for jitter.
  init(
    _ configuration: DiscoveryConfiguration, cell: ActiveNodeCell, log: Log,
    metrics: DiscoveryMetrics, random: @escaping () -> Double = { .random(in: 0..<1) }
  ) {
    context = SourceContext(
      log: DiscoveryLog(log, time: cell.time), metrics: metrics,
      userAgent: "vault-redirector/\(configuration.version)", random: random)
    source = configuration.makeSource(context)
    probes = configuration.probeSettings
    staleLimit = configuration.staleLimit
    findsRoutes = configuration.findsRoutes
    targets = configuration.targets
    membership = Membership(
      isRegistry: source.isRegistry, isProbed: probes != nil, grace: configuration.vanishGrace)
    let configured = source.initialList?.members.count ?? 0
    prober = probes.map { Prober(interval: $0.interval, configured: configured) }
    affinity = ClusterAffinity(pinned: probes?.clusterID)
    publisher = Publisher(configuration.initialStatus, cell: cell, context)
    apply(source.initialList.map { .members($0) }, now: cell.time.now())
  }

  /// This machine's names and addresses, by which a redirect to ourselves is recognized.
  var localHosts: Set<String> { targets.localHosts }

  func setLocalHosts(_ hosts: Set<String>, now: Moment) {
    guard hosts != localHosts else { return }
    targets.localHosts = hosts
    updateProbes(now: now)
    decide(now: now)
  }

  /// Everything has responded or failed once, so that one round cannot find out more.
  var isComplete: Bool {
    source.isComplete && prober?.isComplete != false && targetHosts.isComplete
  }

  // MARK: Requests

  /// When to call `due` and `lookupsDue` again if no result comes before.
  var nextAt: MonotonicTime? {
    [source.nextAt, prober?.nextAt, targetHosts.nextAt, expiry, graceEnd].compactMap(\.self).min()
  }

  /// The requests to send now. The caller passes each result to `take`, and then calls this again.
  func due(now: Moment) -> [(query: Query, request: OutboundRequest)] {
    if let expiry, expiry <= now.monotonic {
      membership.expire()
      prober?.markAllOverdue()
      publisher.expire()
    }
    if let graceEnd, graceEnd <= now.monotonic {
      membership.endGrace()
      decide(now: now)
    }
    var due = source.requests(now: now.monotonic).map { (query: Query.source($0), request: $1) }
    // A node can leave the list and return while a probe is open. It then gets that probe's result.
    for probe in prober?.due(now: now.monotonic) ?? [] where sentAt[.probe(probe)] == nil {
      let usual = publisher.published == nil ? Probe.searchConnectionAgeMax : Probe.connectionAgeMax
      let moved = prober?.node(at: probe.endpoint)?.connectionAgeMax(now: now.monotonic)
      let request = probes?.request(
        probe, userAgent: context.userAgent, connectionAgeMax: min(usual, moved ?? usual))
      if let request { due.append((.probe(probe), request)) }
    }
    for (query, _) in due { sentAt[query] = now.monotonic }
    publisher.setSuspect(publisher.published.flatMap { prober?.isSuspect($0.target) } ?? false)
    context.log.catchUp()
    return due
  }

  /// The names to resolve now. The caller passes the results to `take`.
  func lookupsDue(now: Moment) -> [DNSQuery] {
    (source.lookups(now: now.monotonic) + targetHosts.due(now: now.monotonic))
      .filter { openLookups.insert($0).inserted }
  }

  /// An open request has found no connection to reuse.
  func beganConnecting(_ query: Query) {
    if case .probe(.health(let endpoint)) = query { prober?.beganConnecting(to: endpoint) }
  }

  /// Probes all nodes at once if the idle connection to one has ended: it may have failed.
  func connectionEnded(_ query: Query, now: Moment) {
    guard case .probe = query, connectionEnds.take(now: now.monotonic) == nil else { return }
    prober?.hurry(now: now.monotonic)
  }

  /// Rereads the token, and makes all requests and lookups due. The caller has cancelled the open
  /// requests.
  func reload(now: Moment) {
    sentAt = [:]
    prober?.restart(now: now.monotonic)
    targetHosts.resolveAgain(now: now.monotonic)
    source.reload(now: now.monotonic)
  }

  /// When the known state becomes too old to use. The time also runs while the source seems to
  /// respond, since a hanging query is noticed late.
  private var expiry: MonotonicTime? {
    let status = publisher.status
    guard staleLimit > .zero, let last = status.lastKnown,
      publisher.published != nil || status.state == .silent
    else { return nil }
    return last.monotonic + staleLimit
  }

  private var graceEnd: MonotonicTime? {
    publisher.status.state == .current ? membership.graceEnd : nil
  }

  // MARK: Results

  func take(_ result: OutboundResult, of query: Query, now: Moment) {
    let sent = sentAt.removeValue(forKey: query) ?? now.monotonic
    let peer =
      if case .source = query { publisher.status.source } else { DiscoveryStatus.Source.probe }
    context.metrics.count(result, of: peer, took: now.monotonic - sent)
    switch query {
    case .source(let id): apply(source.take(result, id: id, now: now.monotonic), now: now)
    case .probe(.health(let endpoint)):
      take(HealthReport(result), at: endpoint, sent: sent, now: now)
    case .probe(.leader(let endpoint)):
      prober?.take(activeSince: LeaderReport(result)?.activeSince, at: endpoint)
    }
    decide(now: now)
    if case .probe(.health(let endpoint)) = query, let node = prober?.node(at: endpoint),
      node.member.target == publisher.published?.target, node.result.isActive
    {
      publisher.targetReportedActive(at: now)
    }
  }

  /// Takes several lookups at once, because each decision looks at all members.
  func take(_ lookups: [Resolver.Finished], now: Moment) {
    guard !lookups.isEmpty else { return }
    var update: SourceUpdate?
    for (query, result) in lookups {
      openLookups.remove(query)
      context.metrics.count(result)
      if case .success(let list) = result { targets.found[query.host] = list.map(\.address) }
      targetHosts.take(query, now: now.monotonic)
      update = source.take(result, of: query, now: now.monotonic) ?? update
    }
    if update == nil { updateProbes(now: now) } else { apply(update, now: now) }
    reportSilence()
    decide(now: now)
  }

  private func take(
    _ report: HealthReport, at endpoint: NodeEndpoint, sent: MonotonicTime, now: Moment
  ) {
    guard let old = prober?.node(at: endpoint) else { return }
    publisher.probed(old, report.state, now: now.monotonic)
    prober?.take(report, at: endpoint, sent: sent, now: now.monotonic, random: context.random())
    let current = publisher.published.flatMap { prober?.node(at: $0.target)?.member.knownEndpoint }
    let outcome = ProbeOutcome(endpoint: endpoint, report: report, current: current)
    apply(source.observe(outcome, now: now.monotonic), now: now)
    if !source.isRegistry, report.state.isReported {
      // Another node's response does not confirm the target.
      publisher.succeed(at: now, membership.list?.warning, confirms: publisher.published == nil)
    }
    reportSilence()
  }

  /// Without a registry, discovery has failed when no node responds.
  private func reportSilence() {
    guard !source.isRegistry, let prober, prober.isComplete, !prober.hasResponse else { return }
    publisher.fail(prober.failures)
  }

  private func apply(_ update: SourceUpdate?, now: Moment) {
    switch update {
    case nil: break
    case .failure(let reason): publisher.fail(reason)
    case .members(let list):
      if source.isRegistry { reportFreshness(of: list, now: now) }
      guard membership.take(list, hasTarget: publisher.published != nil) else { return }
      updateProbes(now: now)
      if source.isRegistry { prober?.hurry(now: now.monotonic) }
    }
  }

  private func reportFreshness(of list: MemberList, now: Moment) {
    let listsTarget = publisher.published.map { node in
      list.members.contains { $0.target == node.target && $0.claim == .active }
    }
    switch list.completeness {
    case .partial where !list.hasActive:
      publisher.fail(list.warning ?? "the registry is being rebuilt", as: .partial)
    case .complete, .partial:
      // With probes, the target can be a node that the registry lists as a standby.
      publisher.succeed(at: now, list.warning, confirms: prober == nil || listsTarget ?? true)
    case .stale:
      publisher.fail(list.warning ?? "the response is stale", as: .stale)
      // That no node is active may be stale, too.
      let isAllWeKnow = membership.list.map { $0.completeness == .stale } ?? true
      if listsTarget ?? isAllWeKnow { publisher.confirm(at: now) }
    }
  }

  // MARK: Selection

  /// Gives the prober the members that may be probed, and the current target even if it is no longer
  /// listed.
  private func updateProbes(now: Moment) {
    defer { watchHosts() }
    guard let old = prober else { return }
    var members = membership.probeable
    var current: (old: Member, new: Member)?
    if let node = publisher.published {
      let before = old.node(at: node.target)?.member ?? Member(node)
      let index =
        members.firstIndex { $0.target == node.target }
        ?? members.firstIndex { $0.isSame(as: before) }
      var member = index.map { members.remove(at: $0) } ?? source.renewed(before)
      member.isListed = index != nil || source.isRegistry
      // First, since only the first members are probed.
      members.insert(member, at: 0)
      current = (before, targets.applied(to: member))
    }
    members = members.map(targets.applied).filter { $0.isConfigured || $0.claim.exclusion == nil }
    prober?.replace(members, now: now.monotonic)
    guard let current else { return }
    if !current.new.isSame(as: current.old) {
      // The target leads to another address now, and the node there has not responded yet.
      publish(nil, now: now)
    } else if current.new.node != current.old.node {
      // The same node, but clients reach it by another name now.
      publish(current.new.claim.exclusion == nil ? current.new.node : nil, now: now)
    }
  }

  /// Has the names resolved that could be this redirector's own, or that a route may need.
  private func watchHosts() {
    let members = (membership.list?.members ?? []) + (prober?.nodes.map(\.member) ?? [])
    let urls = members.map(\.target) + members.compactMap(\.knownEndpoint?.peer)
    var hosts = Set(urls.filter(targets.wantsAddresses).map(\.host))
    if findsRoutes {
      // Those of the standbys too, so that a failover waits for no lookup.
      let likely = members.prefix(Resolver.threadsMax) + [routed].compactMap(\.self)
      hosts.formUnion(likely.compactMap(Routing.name))
    }
    targetHosts.replace(hosts)
    targets.found = targets.found.filter { hosts.contains($0.key) }
  }

  private func publish(_ node: ActiveNode?, now: Moment) {
    guard findsRoutes else { return publisher.publish(node) }
    let member = node.map { node in
      prober?.node(at: node.target)?.member ?? membership.member(at: node.target)
        ?? (routed?.target == node.target ? routed : nil) ?? Member(node)
    }
    if exchange(&routed, with: member)?.endpoint != member?.endpoint {
      watchHosts()
      // A node that was replaced has its old name at a new address.
      if let name = member.flatMap(Routing.name) {
        targetHosts.resolveAgain(name, now: now.monotonic)
      }
    }
    publisher.publish(
      node, routing: member.map { Routing($0, targets, hasLookedUp: targetHosts.hasTried) })
  }

  private func decide(now: Moment) {
    membership.track(publisher.published?.target, now: now.monotonic)
    var nodes = Selection.Node.all(membership, prober, targets, published: publisher.published)
    if let probed = prober {
      prober?.foreign = affinity.apply(
        to: &nodes, probed, published: publisher.published, expectsMore: !source.isComplete,
        now: now.monotonic)
    }
    selection = Selection(
      nodes: nodes, published: publisher.published,
      isIncomplete: membership.isUnknown || !source.isComplete || prober?.isComplete == false)
    publisher.show(selection, membership.list, affinity)
    guard case .publish(let node) = selection.decision else {
      // The target stays, but its route may have changed.
      if let node = publisher.published { publish(node, now: now) }
      return
    }
    if let probed = node.flatMap({ prober?.node(at: $0.target) }),
      let old = affinity.follow(probed.clusterID)
    {
      publisher.clusterChanged(from: old, to: probed)
    }
    let isNew = node != publisher.published
    publish(node, now: now)
    guard isNew else { return }
    membership.track(nil, now: now.monotonic)
    updateProbes(now: now)
  }
}

/// Identifies an open request.
enum Query: Hashable, Sendable {
  /// With the source's own `id`.
  case source(Int)
  case probe(Probe)
}
