import Redirect
import Sys
import Telemetry

/// The logic of discovery without thread and sockets: it says what to ask, takes the answers, and
/// publishes the result.
///
/// Not thread-safe: its owner calls it from one thread. The caller passes in the time, so that
/// tests need not wait.
final class DiscoveryMachine {
  var configuration: DiscoveryConfiguration
  let metrics: DiscoveryMetrics
  let random: () -> Double
  let publisher: Publisher

  var consul: ConsulWatch?
  /// Consul's last usable answer. Nil without Consul, before the first answer, and after the last
  /// one has expired.
  private(set) var catalogue: Catalogue?
  /// The nodes behind each `--vault-addr`; nil if Consul is asked.
  var names: NameTable?
  /// Target names whose addresses could be this redirector's own.
  var targetHosts = TargetHosts()
  var lookupsOut: Set<DNSQuery> = []
  /// The nodes that are asked themselves; nil if none are.
  var nodes: Prober?
  /// The last answer to `/v1/sys/health`, and what it says.
  var lastHealth: (answer: OutboundResponse, state: HealthState)?
  /// The nodes of the catalogue that may be asked; empty without Consul.
  private(set) var listed: [NodePlace] = []
  /// A node that is asked has another address in Consul now, so open connections lead to the old
  /// host. `reload` resets this.
  private(set) var hasMovedNodes = false
  var vanishing = Vanishing.no
  /// When each open question was asked.
  private var askedAt: [Query: Moment] = [:]
  private var consulFailures = 0
  /// The end of a connection is ignored before this time.
  private var nextEnd = MonotonicTime.zero

  /// Whether the published node is missing from Consul's complete answers.
  enum Vanishing: Equatable {
    case no
    case since(MonotonicTime)
    /// For longer than `--vanish-grace`.
    case forGood
  }

  /// - Parameter random: returns numbers in 0..<1, for jitter.
  init(
    _ configuration: DiscoveryConfiguration, cell: ActiveNodeCell, log: Log,
    metrics: DiscoveryMetrics, random: @escaping () -> Double
  ) {
    self.configuration = configuration
    self.metrics = metrics
    self.random = random
    let source: DiscoveryStatus.Source
    switch configuration.source {
    case .consul(let consulSource):
      consul = ConsulWatch(
        consulSource.bounded(by: configuration.staleLimit), configuration.version)
      nodes = consulSource.verification.map { Prober(interval: $0.interval) }
      source = .consul
    case .vault(let probeSource):
      names = NameTable(probeSource)
      nodes = Prober(
        interval: probeSource.settings.interval, named: probeSource.addresses.count)
      source = .probe
    }
    publisher = Publisher(source: source, cell: cell, log: log, metrics: metrics)
    listNodes()
  }

  /// This machine's names and addresses, by which a redirect to ourselves is recognised. A change
  /// applies to the published node at once.
  var localHosts: Set<String> {
    get { configuration.targets.localHosts }
    set {
      guard newValue != localHosts else { return }
      configuration.targets.localHosts = newValue
      listNodes()
      decide()
    }
  }

  /// When to call `due` again if no answer comes before.
  var nextAt: MonotonicTime? {
    var times: [MonotonicTime] = []
    if let consul, !consul.isAsking { times.append(consul.nextAt) }
    if !hasMovedNodes, let next = nodes?.nextAt { times.append(next) }
    times += [names?.nextAt, targetHosts.nextAt].compactMap(\.self)
    if let expiry { times.append(expiry) }
    if let graceEnd { times.append(graceEnd) }
    return times.min()
  }

  /// The questions to ask now. The caller passes the result of each to `take`.
  func due(now: Moment) -> [(question: Query, request: OutboundRequest)] {
    if let expiry, expiry <= now.monotonic { expire() }
    if let graceEnd, graceEnd <= now.monotonic {
      vanishing = .forGood
      decide(now: now)
    }
    var result: [(question: Query, request: OutboundRequest)] = []
    if let request = consul?.request(now: now.monotonic) { result.append((.consul, request)) }
    // The old host of a node that has moved would answer over its open connection, and seem to be
    // the node. The reload closes it.
    if let settings = configuration.probeSettings, !hasMovedNodes {
      // A node can leave the list while it is being asked, and come back: it then gets the answer
      // that is on its way.
      for question in nodes?.due(now: now.monotonic) ?? []
      where askedAt[.probe(question)] == nil {
        result.append((.probe(question), request(question, settings)))
      }
    }
    for (question, _) in result { askedAt[question] = now }
    publisher.catchUp()
    return result
  }

  /// Takes the answer to a question, or its failure.
  func take(
    _ result: Result<OutboundResponse, OutboundFailure>, to question: Query, now: Moment
  ) {
    let asked = (askedAt.removeValue(forKey: question) ?? now).monotonic
    metrics.count(
      result, of: question == .consul ? .consul : .probe, took: now.monotonic - asked)
    switch question {
    case .consul: takeConsul(result, now: now)
    case .probe(.health(let endpoint)): takeHealth(result, at: endpoint, asked: asked, now: now)
    case .probe(.activeTime(let endpoint)):
      let answer: OutboundResponse? = if case .success(let answer) = result { answer } else { nil }
      nodes?.take(activeTime: answer.flatMap(LeaderAnswer.activeTime), at: endpoint)
    }
    decide(now: now)
    if case .probe(.health(let endpoint)) = question, let node = nodes?.node(at: endpoint),
      node.node.target == publisher.published?.target, node.word.isActive
    {
      publisher.heard(at: now)
    }
  }

  /// Asks all nodes at once, since the idle connection over which this question was asked has
  /// ended: the node may have failed.
  func connectionEnded(_ question: Query, now: Moment) {
    guard case .probe = question, now.monotonic >= nextEnd else { return }
    // Once a second at most: a server that closes or writes to idle connections must not cause a
    // probe each time.
    nextEnd = now.monotonic + .seconds(1)
    nodes?.hurry(now: now.monotonic)
  }

  private func takeConsul(_ result: Result<OutboundResponse, OutboundFailure>, now: Moment) {
    guard case .consul(let source) = configuration.source,
      let finding = consul?.take(result, now: now.monotonic, random: random())
    else { return }
    metrics.update { [consul] in
      $0.knowsLeader = consul?.freshness?.knowsLeader
      $0.lastContact = consul?.freshness?.lastContact
    }
    switch finding {
    case .repeating:
      publisher.debug(.consulResponseStale, "consul's response is stale; querying its leader")
    case .failure(let reason):
      consulFailures += 1
      publisher.fellSilent(reason)
    case .instances(let entries, let completeness, let note):
      takeCatalogue(
        Catalogue(entries, rules: source.rules, completeness: completeness), note: note, now: now)
    }
  }

  private func takeCatalogue(_ new: Catalogue, note: String?, now: Moment) {
    // If nodes are asked themselves, one that Consul lists as a standby can be the published one.
    let mayConfirm = nodes == nil || confirms(new) ?? true
    switch new.completeness {
    case .complete:
      catalogue = new
      publisher.answered(at: now, note: note, confirms: mayConfirm)
    case .partial:
      // A partial answer proves only that its nodes exist, so older ones stay. They go if it has
      // the active node and nodes are not asked themselves: no other node is active then.
      let isEnough = nodes == nil && new.namesActive
      catalogue = isEnough ? new : catalogue.map { new.completed(by: $0) } ?? new
      if new.namesActive {
        publisher.answered(at: now, note: note, confirms: mayConfirm)
      } else {
        publisher.fellSilent(
          note ?? "consul is rebuilding its catalogue",
          logging: (.consulResponsePartial, "consul's response is incomplete"))
      }
    case .outdated:
      publisher.fellSilent(
        note ?? "consul's answer is old",
        logging: (.consulResponseStale, "consul's responses are stale"))
      // That no node is active may be old, too.
      let isAllWeKnow = catalogue == nil || catalogue?.completeness == .outdated
      if confirms(new) ?? isAllWeKnow { publisher.heard(at: now) }
      // An outdated answer is used only if there is no better one.
      guard catalogue == nil || (catalogue?.completeness == .outdated && publisher.published == nil)
      else { return }
      catalogue = new
    }
    // Nodes that a partial answer leaves out may still exist.
    let old = new.completeness == .complete ? [] : listed
    let all = new.askable + old.filter { new.registration(of: $0.node.target) == nil }
    listed = Array(all.prefix(ServiceEntry.instancesMax))
    let moved = (nodes?.nodes ?? []).contains { old in
      listed.contains { $0.node.target == old.node.target && !$0.isSame(as: old.place) }
    }
    hasMovedNodes = hasMovedNodes || moved
    listNodes()
    nodes?.hurry(now: now.monotonic)
  }

  /// Whether Consul lists the published node as active; nil if no node is published.
  private func confirms(_ catalogue: Catalogue) -> Bool? {
    publisher.published.map { catalogue.registration(of: $0.target) == .active }
  }

  func decide(now: Moment? = nil) {
    noteVanishing(now: now)
    let selection = selection
    let decision = selection.decision
    publisher.seen(selection, catalogue, index: consul?.index)
    if case .publish(let node) = decision, node != publisher.published || !publisher.hasPublished {
      publisher.publish(node)
      vanishing = .no
      listNodes()
    }
  }

  /// Starts and ends the grace period of a published node that Consul no longer lists.
  private func noteVanishing(now: Moment?) {
    guard let published = publisher.published, let catalogue,
      catalogue.completeness == .complete, catalogue.registration(of: published.target) == nil
    else {
      vanishing = .no
      return
    }
    if vanishing == .no, let now { vanishing = .since(now.monotonic) }
  }

  private func expire() {
    catalogue = nil
    nodes?.doubtAll()
    publisher.expired()
  }

  /// Every source has answered or failed once, so that asking once cannot find out more.
  var hasAskedAll: Bool {
    if case .consul(let source) = configuration.source, catalogue == nil {
      return consulFailures >= source.access.endpoints.count
    }
    return names?.isComplete != false && nodes?.isComplete != false && targetHosts.isComplete
  }

  /// Reads the token again, and asks all servers and looks up all names at once. It gives up all
  /// open questions: their answers must not be passed to `take` any more.
  func reload(now: Moment) {
    askedAt = [:]
    hasMovedNodes = false
    nodes?.askAgain(now: now.monotonic)
    names?.lookUpAgain(now: now.monotonic)
    targetHosts.lookUpAgain(now: now.monotonic)
    consul?.reload(now: now.monotonic)
    if let error = consul?.tokenError { publisher.keptToken(error) }
  }
}

/// A question, and the server it goes to.
enum Query: Hashable, Sendable {
  case consul
  case probe(Probe)
}

/// A question to one node.
enum Probe: Hashable, Sendable {
  case health(NodeEndpoint)
  case activeTime(NodeEndpoint)

  var endpoint: NodeEndpoint {
    switch self {
    case .health(let endpoint), .activeTime(let endpoint): endpoint
    }
  }
}
