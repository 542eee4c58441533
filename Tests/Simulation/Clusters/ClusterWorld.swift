@testable import Discovery
import Logging
import Redirect
import Sys
import Telemetry
import TestSupport

/// A cluster, its Consul, and a redirector that watches both. Only `DiscoveryMachine` is real code,
/// and the clock moves by hand.
final class ClusterWorld {
  let settings: ClusterSettings
  private(set) var machine: DiscoveryMachine
  private(set) var cell: ActiveNodeCell
  private var configuration: DiscoveryConfiguration
  let clock = ManualClock()
  var nodes: [ClusterNode]
  var consul = ClusterConsul()
  var names = ClusterNames()
  /// The index of the node that has or had each address.
  var owners: [String: Int] = [:]
  /// The name of the node that has or had each address.
  var hostNames: [String: String] = [:]
  var balancer = ClusterBalancer()
  let seedHosts: [String]
  var renumberings = 0
  /// Open lookups: what each returns, and when.
  private var lookups: [(query: DNSQuery, response: DNSResult, at: Int64)] = []
  /// Open requests.
  var openRequests: [OpenRequest] = []
  /// How many connections the redirector keeps to each key.
  var idleConnections: [String: Int] = [:]
  var records = ClusterRecords()
  var electionCount = 0
  private var delays = SplitMix(seed: 1)
  /// In a `ClusterHistory`, which knows the truth: the names of the nodes that must get no client.
  var wrongNodes: Set<String>?
  var checksRecords = true
  /// Prints every response.
  var isTracing = false

  /// A request on its way to a server, then its response on the way back.
  struct OpenRequest {
    let query: Query
    let request: OutboundRequest
    /// The key of the node or the load balancer that it goes to; nil for Consul.
    let key: String?
    var arrivesAt: Int64
    let expiresAt: Int64
    /// Nil until the request has arrived, or if the server does not respond.
    var result: Result<OutboundResponse, OutboundFailure>?
    var deliversAt: Int64
    var hasArrived = false
    var handshake = OutboundFailure.Handshake.missing
    /// What Consul's response contains; nil for the responses of nodes.
    var listing: ClusterConsul.Listing?

    var sentAt: Int64 { expiresAt - Int64(request.timeout.wholeMilliseconds) }
  }

  init(_ settings: ClusterSettings) throws {
    self.settings = settings
    nodes = (0..<settings.nodeCount).map { index in
      let isLast = settings.forbidsLast && index == settings.nodeCount - 1
      return ClusterNode(
        name: isLast ? "evil" : "vault-\(index)", isAllowed: !isLast,
        address: Self.address(index, !isLast, 0))
    }
    for (index, node) in nodes.enumerated() {
      owners[node.address] = index
      hostNames[node.address] = node.name
    }
    let firstStray = nodes.count - settings.strayCount
    for index in nodes.indices {
      let leader = index < firstStray ? 0 : firstStray
      if leader > 0 { nodes[index].clusterID = ClusterNode.secondCluster }
      nodes[index].leader = nodes[leader].name
      if settings.sharesAPIAddress { nodes[index].leaderAlias = ClusterBalancer.name }
      if index == leader {
        nodes[index].state = .active
        nodes[index].tag = "active"
      }
    }
    seedHosts =
      switch settings.seeds {
      case _ where settings.mode != .seed: []
      case .first: nodes.prefix(settings.seedCount).map(\.name)
      case .last: [nodes[nodes.count - 1].name]
      case .all: nodes.map(\.name)
      case .balancer: [ClusterBalancer.name]
      }
    if settings.requiresTag, nodes.count > 1 { nodes[1].isForeign = true }
    if settings.startsWithOne { names.state = .only(0) }
    configuration = try Self.configuration(settings, nodes, seeds: seedHosts)
    (cell, machine) = Self.start(configuration, clock, seed: settings.randomSeed)
  }

  private static func start(
    _ configuration: DiscoveryConfiguration, _ clock: ManualClock, seed: UInt64
  ) -> (ActiveNodeCell, DiscoveryMachine) {
    let cell = ActiveNodeCell(status: configuration.initialStatus, time: clock.source)
    var random = SplitMix(seed: seed)
    let machine = DiscoveryMachine(
      configuration, cell: cell, log: .silent, metrics: DiscoveryMetrics()
    ) { Double(random.next() >> 11) / Double(1 << 53) }
    return (cell, machine)
  }

  /// Replaces the redirector by a process that knows only what the state file holds.
  func restart(from state: SavedState? = nil) throws {
    let saved = state ?? machine.savedState
    let hosts = machine.localHosts
    configuration.saved = try SavedState(json: saved.json, options: saved.options)
    (cell, machine) = Self.start(configuration, clock, seed: settings.randomSeed)
    openRequests = []
    idleConnections = [:]
    lookups = []
    machine.setLocalHosts(hosts, now: moment)
    records.restarted(with: saved.target?.url)
  }

  private static func configuration(
    _ settings: ClusterSettings, _ nodes: [ClusterNode], seeds: [String]
  ) throws -> DiscoveryConfiguration {
    let source: DiscoveryConfiguration.Source
    let probes = ProbeSettings(
      security: OutboundSecurity(), clusterID: settings.pinsCluster ? ClusterNode.firstCluster : nil
    )
    func urls(_ hosts: [String]) throws -> NodeURLs {
      try NodeURLs(
        try hosts.map { try VaultAddress("https://\($0):8200") },
        template: settings.usesTemplate ? try TargetTemplate("https://{node}:8200") : nil,
        probes: probes)
    }
    if settings.mode == .direct {
      let names = nodes.map(\.name) + settings.cloneNames
      source = .nodes(try urls(settings.sharesName ? [ClusterNames.shared] : names))
    } else if settings.mode == .seed {
      source = .seeds(try urls(seeds), requiresHTTPS: false)
    } else {
      let agents = (0..<settings.agentCount).map { "10.1.0.\($0 + 1):8500" }.joined(separator: ",")
      source = .consul(
        try ConsulSettings(
          access: try ConsulAccess(address: agents, environment: Environment([:])),
          rules: SelectionRules(
            requiredTags: settings.requiresTag ? ["mine"] : [], scheme: .https),
          verification: settings.mode == .verified ? probes : nil))
    }
    var configuration = DiscoveryConfiguration(
      source: source, staleLimit: .seconds(settings.staleSeconds),
      vanishGrace: .seconds(settings.graceSeconds),
      targets: TargetGuard(
        allowed: settings.forbidsLast
          ? [try TargetPattern("vault*"), try TargetPattern("10.0.0.0/16")] : nil,
        listeners: SocketAddress(numeric: "0.0.0.0", port: 8200).map { [$0] } ?? []),
      version: "1")
    configuration.stateFile = "state.json"
    return configuration
  }

  /// Only allowed nodes have addresses in 10.0.0.0/16.
  static func address(_ index: Int, _ isAllowed: Bool, _ generation: Int) -> String {
    "10.\(isAllowed ? 0 : 9).\(generation % 250).\(index + 1)"
  }

  /// What the redirector tells nodes apart by: the name that Consul lists, or else the address.
  func key(of node: ClusterNode) -> String { settings.usesConsul ? node.name : node.address }

  func key(of endpoint: NodeEndpoint) -> String {
    settings.usesConsul ? endpoint.target.host : endpoint.addresses.first ?? endpoint.target.host
  }

  func node(withKey key: String) -> ClusterNode? {
    settings.usesConsul ? nodes.first { $0.name == key } : owners[key].map { nodes[$0] }
  }

  var hasBalancerAsSeed: Bool { seedHosts == [ClusterBalancer.name] }

  /// The nodes to which the configured addresses lead, and which the redirector may probe.
  var configuredNodes: [ClusterNode] {
    if hasBalancerAsSeed {
      let indices = names.seedRecords ?? balancer.backends(nodes)
      return indices.map { nodes[$0] }
    }
    if settings.mode == .seed { return nodes.filter { seedHosts.contains($0.name) } }
    return nodes.filter { $0.isAllowed && !$0.isForeign && !isOurs($0, key: key(of: $0)) }
  }

  /// The key of the node that clients are sent to.
  var publishedKey: String? {
    guard let published else { return nil }
    guard !settings.usesConsul else { return published.target.host }
    return endpoint(of: published).map(key(of:)) ?? "nowhere"
  }

  /// Where the redirector probes this node.
  func endpoint(of node: ActiveNode) -> NodeEndpoint? {
    machine.inventory.prober?.node(at: node.target)?.member.knownEndpoint
  }

  var now: Int64 { clock.now.monotonic.nanoseconds / 1_000_000 }
  var moment: Moment { clock.source.now() }
  var published: ActiveNode? { cell.load().node }

  /// Where requests go that would get 503.
  var fallback: ActiveNode? {
    if case .missing(_, let node) = cell.destination.load() { node } else { nil }
  }

  func run(_ script: ClusterScript, step: (Int) -> Void) throws {
    try settle()
    for (index, event) in script.events.enumerated() {
      step(index)
      if event.kind == .advance {
        try advance(event.milliseconds)
      } else {
        try apply(event)
        try settle()
      }
    }
    if nodes.contains(where: \.isClone) { return try Liveness(world: self).checkSurvivor() }
    guard settings.checksLiveness else { return }
    stabilize()
    try Liveness(world: self).check()
  }

  /// Moves the clock from one event to the next, until `milliseconds` have passed.
  func advance(_ milliseconds: Int64) throws {
    let end = now + milliseconds
    var spins = 0
    while true {
      let next = nextAt
      guard next <= end else { break }
      spins = next > now ? 0 : spins + 1
      if spins > 200 {
        throw Violation("nothing runs in a busy loop", "200 steps without a pause")
      }
      clock.advance(by: .milliseconds(max(0, next - now)))
      try settle()
    }
    clock.advance(by: .milliseconds(end - now))
    try settle()
  }

  private var nextAt: Int64 {
    let lookups = lookups.map(\.at).min() ?? .max
    let openRequests =
      openRequests.map { $0.hasArrived ? $0.deliversAt : $0.arrivesAt }.min() ?? .max
    let machine = machine.nextAt.map { ($0.nanoseconds + 999_999) / 1_000_000 } ?? .max
    return min(openRequests, lookups, max(now, machine))
  }

  /// Does everything that is due now, and checks the invariants.
  private func settle() throws {
    var rounds = 0
    while try deliver() || deliverLookups() || rounds == 0 {
      for query in machine.lookupsDue(now: moment) { try lookUp(query) }
      for (query, request) in machine.due(now: moment) { try depart(query, request) }
      try check()
      rounds += 1
      if rounds > 200 {
        throw Violation("nothing runs in a busy loop", "200 rounds without a pause")
      }
    }
    if openRequests.isEmpty, lookups.isEmpty, machine.nextAt == nil {
      throw Violation("something is always due or open", "\(published?.name ?? "none")")
    }
  }

  private func check() throws {
    if checksRecords {
      try records.check(self)
    } else {
      records.forgetUnprobedNodes(in: self)
    }
    guard let wrongNodes else { return }
    // The balancer's address belongs to no node.
    if let key = publishedKey,
      node(withKey: key).map({ wrongNodes.contains($0.name) }) ?? (key != "nowhere")
    {
      throw Violation("no history leads to the wrong cluster", key)
    }
  }

  private func lookUp(_ query: DNSQuery) throws {
    if lookups.contains(where: { $0.query == query }) {
      throw Violation("a name has one open lookup at most", query.host)
    }
    try records.lookedUp(query, now: now)
    let (response, milliseconds) = names.resolve(query, nodes)
    lookups.append((query, response, now + milliseconds))
  }

  /// Passes a finished lookup to the machine; false if there is none.
  private func deliverLookups() throws -> Bool {
    guard let index = lookups.firstIndex(where: { $0.at <= now }) else { return false }
    let lookup = lookups.remove(at: index)
    machine.handle([(lookup.query, lookup.response)], now: moment)
    if isTracing { Main.say("\(now) names: \(lookup) -> \(published?.target.origin ?? "none")\n") }
    if !settings.sharesName || lookup.query.host == ClusterNames.shared {
      records.found(lookup.response, of: lookup.query, now: now, in: self)
    }
    return true
  }

  private func depart(_ query: Query, _ request: OutboundRequest) throws {
    let isConsul = if case .source = query { settings.usesConsul } else { false }
    let address = request.addresses.first ?? request.host
    let nodeKey = settings.usesConsul ? request.host : address
    let key = isConsul ? nil : nodeKey
    if case .probe = query, openRequests.contains(where: { $0.query == query }) {
      throw Violation("a node has one open probe at most", "\(query)")
    }
    let latency = index(ofKey: key).map { nodes[$0].latency } ?? consul.latency
    let timeout = Int64(request.timeout.wholeMilliseconds)
    var pending = OpenRequest(
      query: query, request: request, key: key, arrivesAt: now + latency / 2,
      expiresAt: now + timeout, result: nil, deliversAt: now + timeout)
    if !request.needsNewConnection, let key, let idle = idleConnections[key], idle > 0 {
      idleConnections[key] = idle - 1
      pending.handshake = .notNeeded
    }
    try records.sent(pending, now: now)
    openRequests.append(pending)
  }

  /// A request to this node has been open for longer than a response takes.
  func isWaiting(for key: String) -> Bool {
    openRequests.contains { $0.key == key && now - $0.sentAt > 100 }
  }

  var isWaitingForAnyNode: Bool { openRequests.compactMap(\.key).contains(where: isWaiting) }

  /// When the open health probe of the published node was sent.
  func openProbe(of key: String) -> Int64? {
    let endpoint = published.flatMap(endpoint(of:))
    return openRequests.first { $0.key == key && $0.query == endpoint.map { .probe(.health($0)) } }?
      .sentAt
  }

  /// The node has been outvoted, like a clone.
  func isDisowned(_ node: ClusterNode) -> Bool {
    machine.savedState.disowned.contains {
      $0.contains("/\(node.name):") || $0.contains("/\(node.address):")
    }
  }

  /// Consul lists the node by a name that has no address yet.
  func isUnresolved(_ node: ClusterNode) -> Bool {
    machine.inventory.prober?.nodes.contains {
      $0.member.target.host == node.name && $0.member.knownEndpoint == nil
    } ?? false
  }

  var isWaitingForNames: Bool { lookups.contains { $0.at > now + 2 } }

  /// The keys of the nodes that the redirector probes.
  var probedKeys: [String] {
    machine.inventory.prober?.nodes.compactMap { $0.member.knownEndpoint.map(key(of:)) } ?? []
  }

  /// The redirector runs on the first node's machine.
  var isMoved: Bool { !machine.localHosts.isEmpty }

  /// The redirector's machine has the node's name or address.
  func isOurs(_ node: ClusterNode, key: String) -> Bool {
    guard isMoved else { return false }
    let goesByName = !settings.sharesName || settings.usesTemplate
    return machine.localHosts.contains(key)
      || (goesByName && machine.localHosts.contains(node.name))
  }

  private func index(ofKey key: String?) -> Int? {
    // No server is left at an address that a node had before.
    nodes.firstIndex { self.key(of: $0) == key }
  }

  /// Lets requests arrive, then passes a finished response to the machine; false if there is none.
  private func deliver() throws -> Bool {
    for index in openRequests.indices
    where !openRequests[index].hasArrived && openRequests[index].arrivesAt <= now {
      arrive(index)
    }
    guard let index = openRequests.firstIndex(where: { $0.hasArrived && $0.deliversAt <= now })
    else {
      return false
    }
    let pending = openRequests.remove(at: index)
    let timeout = OutboundFailure(
      kind: .timedOut, reason: "timed out", handshake: pending.handshake)
    let result = pending.result ?? .failure(timeout)
    if case .success = result, let key = pending.key { idleConnections[key, default: 0] += 1 }
    let wasExpired = machine.health.state == .expired
    machine.handle(result, of: pending.query, now: moment)
    if isTracing { trace(pending, result) }
    try records.received(result, of: pending, in: self)
    if !wasExpired, machine.health.state == .expired {
      throw Violation("a node expires only if no response comes", "it expired with a response")
    }
    return true
  }

  private func trace(_ pending: OpenRequest, _ result: Result<OutboundResponse, OutboundFailure>) {
    let text: String =
      switch result {
      case .failure(let failure): failure.reason
      case .success(let response):
        "\(response.status) \(String(decoding: response.body, as: UTF8.self).prefix(160)) "
          + "\(response.fields.values.sorted())"
      }
    let peer = pending.key.map { $0 + pending.request.path } ?? "consul"
    Main.say("\(now) \(peer): \(text) -> \(published?.name ?? "none")\n")
  }

  private func arrive(_ index: Int) {
    let pending = openRequests[index]
    let isBalanced = pending.key == ClusterBalancer.address
    if let node = isBalanced ? balancer.pick(nodes) : self.index(ofKey: pending.key) {
      openRequests[index].hasArrived = true
      openRequests[index].result = nodes[node].respond(to: pending.request.path)
      if case .stalled = nodes[node].reach, pending.handshake == .missing {
        openRequests[index].handshake = .completed
      }
      let latency = nodes[node].latency
      let jitter = nodes[node].jitter
      let rest = latency - latency / 2 + Int64(delays.below(Int(jitter) + 1))
      if openRequests[index].result != nil {
        openRequests[index].deliversAt = min(pending.expiresAt, now + rest)
        // The response would come after the timeout, so it is never received.
        if now + rest > pending.expiresAt { openRequests[index].result = nil }
      }
      return
    }
    guard pending.key == nil else {
      openRequests[index].hasArrived = true
      if isBalanced {
        openRequests[index].result = .failure(OutboundFailure(kind: .reset, reason: "no backend"))
        openRequests[index].deliversAt = now + 1
      }
      return
    }
    switch consul.respond(to: pending.request, nodes, expiresAt: pending.expiresAt, now: now) {
    case .now(let result, let listing):
      openRequests[index].hasArrived = true
      openRequests[index].listing = listing
      openRequests[index].result = result
      openRequests[index].deliversAt = min(pending.expiresAt, now + consul.latency / 2)
    case .never:
      openRequests[index].hasArrived = true
    case .later(let time):
      // Consul responds at the end of the wait, or when something changes.
      openRequests[index].arrivesAt = max(now + 1, time)
    }
  }

  /// Lets Consul respond to blocking queries, because something has changed.
  func wakeQueries() {
    for index in openRequests.indices
    where !openRequests[index].hasArrived && openRequests[index].key == nil {
      openRequests[index].arrivesAt = min(openRequests[index].arrivesAt, now)
    }
  }
}
