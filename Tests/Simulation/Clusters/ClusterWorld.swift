@testable import Discovery
import Logging
import Redirect
import Sys
import Telemetry

/// A cluster, its Consul, and a redirector that watches both. Only `DiscoveryMachine` is real code,
/// and the clock moves by hand.
final class ClusterWorld {
  let settings: ClusterSettings
  let machine: DiscoveryMachine
  let cell: ActiveNodeCell
  let clock = HandClock()
  var nodes: [ClusterNode]
  var consul = ClusterConsul()
  var names = ClusterNames()
  /// The index of the node that has or had each address.
  var owners: [String: Int] = [:]
  var renumberings = 0
  /// Open lookups: what each returns, and when.
  private var lookups: [(question: DNSQuery, answer: DNSResult, at: Int64)] = []
  /// Open questions.
  var flights: [Flight] = []
  var records = ClusterRecords()
  var electionCount = 0
  /// Prints every answer.
  var isTracing = false

  /// A question on its way to a server, then its answer on the way back.
  struct Flight {
    let question: Query
    let request: OutboundRequest
    var arrivesAt: Int64
    let expiresAt: Int64
    /// Nil until the question has arrived, or if the server does not answer.
    var result: Result<OutboundResponse, OutboundFailure>?
    var deliversAt: Int64
    var hasArrived = false
    /// What Consul's answer contains; nil for the answers of nodes.
    var word: ClusterConsul.Word?

    var leavesAt: Int64 { expiresAt - Int64(request.timeout.wholeMilliseconds) }
  }

  init(_ settings: ClusterSettings) throws {
    self.settings = settings
    nodes = (0..<settings.nodeCount).map { index in
      let isLast = settings.forbidsLast && index == settings.nodeCount - 1
      return ClusterNode(
        name: isLast ? "evil" : "vault-\(index)", isAllowed: !isLast,
        address: Self.address(index, !isLast, 0))
    }
    for (index, node) in nodes.enumerated() { owners[node.address] = index }
    if settings.requiresTag, nodes.count > 1 { nodes[1].isForeign = true }
    nodes[0].state = .active
    nodes[0].tag = "active"
    if settings.startsWithOne { names.state = .only(0) }
    cell = ActiveNodeCell(
      status: DiscoveryStatus(source: settings.mode == .direct ? .probe : .consul),
      time: clock.source)
    var random = SplitMix(seed: settings.randomSeed)
    machine = DiscoveryMachine(
      try Self.configuration(settings, nodes), cell: cell, log: .silent, metrics: DiscoveryMetrics()
    ) { Double(random.next() >> 11) / Double(1 << 53) }
  }

  private static func configuration(
    _ settings: ClusterSettings, _ nodes: [ClusterNode]
  ) throws -> DiscoveryConfiguration {
    let source: DiscoveryConfiguration.Source
    if settings.mode == .direct {
      let hosts = settings.sharesName ? [ClusterNames.shared] : nodes.map(\.name)
      source = .vault(
        try StaticSettings(
          addresses: try hosts.map { try VaultAddress("https://\($0):8200") },
          template: settings.usesTemplate ? try TargetTemplate("https://{node}:8200") : nil,
          security: OutboundSecurity()))
    } else {
      let agents = (0..<settings.agentCount).map { "10.1.0.\($0 + 1):8500" }.joined(separator: ",")
      source = .consul(
        try ConsulSettings(
          access: try ConsulAccess(address: agents, environment: Environment([:])),
          rules: SelectionRules(
            requiredTags: settings.requiresTag ? ["mine"] : [], scheme: .https),
          verification: settings.mode == .verified
            ? ProbeSettings(security: OutboundSecurity()) : nil))
    }
    return DiscoveryConfiguration(
      source: source, staleLimit: .seconds(settings.staleSeconds),
      vanishGrace: .seconds(settings.graceSeconds),
      targets: TargetGuard(
        allowed: settings.forbidsLast
          ? [try TargetPattern("vault*"), try TargetPattern("10.0.0.0/16")] : nil,
        listeners: SocketAddress(numeric: "0.0.0.0", port: 8200).map { [$0] } ?? []),
      version: "1")
  }

  /// Only allowed nodes have addresses in 10.0.0.0/16.
  static func address(_ index: Int, _ isAllowed: Bool, _ generation: Int) -> String {
    "10.\(isAllowed ? 0 : 9).\(generation % 250).\(index + 1)"
  }

  /// What the redirector tells nodes apart by: the address if it looks up names itself, else the
  /// name.
  func key(of node: ClusterNode) -> String { settings.mode == .direct ? node.address : node.name }

  func key(of endpoint: NodeEndpoint) -> String { endpoint.addresses.first ?? endpoint.target.host }

  func node(withKey key: String) -> ClusterNode? {
    settings.mode == .direct ? owners[key].map { nodes[$0] } : nodes.first { $0.name == key }
  }

  /// The key of the node that clients are sent to.
  var publishedKey: String? {
    guard let target = published?.target else { return nil }
    guard settings.mode == .direct else { return target.host }
    guard case .known(let endpoint)? = machine.nodes?.place(at: target)?.endpoint else {
      return "nowhere"
    }
    return key(of: endpoint)
  }

  var now: Int64 { clock.now.nanoseconds / 1_000_000 }
  var moment: Moment { clock.source.now() }
  var published: ActiveNode? { cell.load().node }

  func live(_ script: ClusterScript, step: (Int) -> Void) throws {
    try settle()
    for (index, event) in script.events.enumerated() {
      step(index)
      if event.kind == .advance {
        try advance(event.milliseconds)
      } else {
        happen(event)
        try settle()
      }
    }
  }

  /// Moves the clock from one event to the next, until `milliseconds` have passed.
  private func advance(_ milliseconds: Int64) throws {
    let end = now + milliseconds
    var standing = 0
    while true {
      let next = nextAt
      guard next <= end else { break }
      standing = next > now ? 0 : standing + 1
      if standing > 200 {
        throw Violation("nothing runs in a busy loop", "200 steps without a pause")
      }
      clock.advance(milliseconds: max(0, next - now))
      try settle()
    }
    clock.advance(milliseconds: end - now)
    try settle()
  }

  private var nextAt: Int64 {
    let lookups = lookups.map(\.at).min() ?? .max
    let flights = flights.map { $0.hasArrived ? $0.deliversAt : $0.arrivesAt }.min() ?? .max
    let machine = machine.nextAt.map { ($0.nanoseconds + 999_999) / 1_000_000 } ?? .max
    return min(flights, lookups, max(now, machine))
  }

  /// Does everything that is due now, and checks the invariants.
  private func settle() throws {
    var rounds = 0
    while try deliver() || deliverLookups() || rounds == 0 {
      for question in machine.lookupsDue(now: moment) { try lookUp(question) }
      for (question, request) in machine.due(now: moment) { try depart(question, request) }
      try records.check(self)
      rounds += 1
      if rounds > 200 {
        throw Violation("nothing runs in a busy loop", "200 rounds without a pause")
      }
    }
    if flights.isEmpty, lookups.isEmpty, machine.nextAt == nil {
      throw Violation("something is always due or open", "\(published?.name ?? "none")")
    }
  }

  private func lookUp(_ question: DNSQuery) throws {
    if lookups.contains(where: { $0.question == question }) {
      throw Violation("a name has one open lookup at most", question.host)
    }
    try records.lookedUp(question, now: now)
    let (answer, milliseconds) = names.answer(question, nodes)
    lookups.append((question, answer, now + milliseconds))
  }

  /// Passes a finished lookup to the machine; false if there is none.
  private func deliverLookups() throws -> Bool {
    guard let index = lookups.firstIndex(where: { $0.at <= now }) else { return false }
    let lookup = lookups.remove(at: index)
    machine.take([(lookup.question, lookup.answer)], now: moment)
    if isTracing { Main.say("\(now) names: \(lookup) -> \(published?.target.origin ?? "none")\n") }
    if !settings.sharesName || lookup.question.host == ClusterNames.shared {
      records.found(lookup.answer, of: lookup.question, now: now, in: self)
    }
    return true
  }

  private func depart(_ question: Query, _ request: OutboundRequest) throws {
    try records.asked(question, now: now, in: self)
    if case .probe = question, flights.contains(where: { $0.question == question }) {
      throw Violation("a node has one open question at most", "\(question)")
    }
    let latency = node(of: question).map { nodes[$0].latency } ?? consul.latency
    let timeout = Int64(request.timeout.wholeMilliseconds)
    flights.append(
      Flight(
        question: question, request: request, arrivesAt: now + latency / 2,
        expiresAt: now + timeout, result: nil, deliversAt: now + timeout))
  }

  /// A question to this node has been open for longer than an answer takes.
  func isWaiting(for key: String) -> Bool {
    flights.contains { flight in
      guard case .probe(let probe) = flight.question else { return false }
      return self.key(of: probe.endpoint) == key && now - flight.leavesAt > 100
    }
  }

  /// The redirector runs on the first node's machine.
  var isMoved: Bool { !machine.localHosts.isEmpty }

  /// The redirector's machine has the node's name or address.
  func isOurs(_ node: ClusterNode, key: String) -> Bool {
    guard isMoved else { return false }
    let goesByName = !settings.sharesName || settings.usesTemplate
    return machine.localHosts.contains(key) || (goesByName && node.name == "vault-0")
  }

  private func node(of question: Query) -> Int? {
    guard case .probe(let probe) = question else { return nil }
    // No server is left at an address that a node had before.
    return nodes.firstIndex { key(of: $0) == key(of: probe.endpoint) }
  }

  /// Lets questions arrive, then passes a finished answer to the machine; false if there is none.
  private func deliver() throws -> Bool {
    for index in flights.indices where !flights[index].hasArrived && flights[index].arrivesAt <= now
    {
      arrive(index)
    }
    guard let index = flights.firstIndex(where: { $0.hasArrived && $0.deliversAt <= now }) else {
      return false
    }
    let flight = flights.remove(at: index)
    let result =
      flight.result ?? .failure(OutboundFailure(kind: .timedOut, reason: "timed out"))
    let wasExpired = machine.publisher.status.state == .expired
    machine.take(result, to: flight.question, now: moment)
    if isTracing { trace(flight.question, result) }
    try records.heard(
      result, of: flight.question, askedAt: flight.leavesAt, word: flight.word, in: self)
    if !wasExpired, machine.publisher.status.state == .expired {
      throw Violation("a node expires only if no answer comes", "it expired with an answer")
    }
    return true
  }

  private func trace(_ question: Query, _ result: Result<OutboundResponse, OutboundFailure>) {
    let told: String =
      switch result {
      case .failure(let failure): failure.reason
      case .success(let answer):
        "\(answer.status) \(String(decoding: answer.body, as: UTF8.self).prefix(100)) "
          + "\(answer.fields.values.sorted())"
      }
    let who: String =
      switch question {
      case .consul: "consul"
      case .probe(.health(let endpoint)): key(of: endpoint)
      case .probe(.activeTime(let endpoint)): key(of: endpoint) + " active time"
      }
    Main.say("\(now) \(who): \(told) -> \(published?.name ?? "none")\n")
  }

  private func arrive(_ index: Int) {
    let flight = flights[index]
    if let node = node(of: flight.question) {
      flights[index].hasArrived = true
      flights[index].result = nodes[node].answer(flight.request.path)
      let latency = nodes[node].latency
      if flights[index].result != nil {
        flights[index].deliversAt = min(flight.expiresAt, now + latency - latency / 2)
        // The answer would come after the timeout, so it is never received.
        if now + latency - latency / 2 > flight.expiresAt { flights[index].result = nil }
      }
      return
    }
    guard flight.question == .consul else {
      flights[index].hasArrived = true
      return
    }
    switch consul.answer(flight.request, nodes, askedAt: flight.expiresAt, now: now) {
    case .now(let result, let word):
      flights[index].hasArrived = true
      flights[index].word = word
      flights[index].result = result
      flights[index].deliversAt = min(flight.expiresAt, now + consul.latency / 2)
    case .never:
      flights[index].hasArrived = true
    case .later(let time):
      // Consul answers at the end of the wait, or when something changes.
      flights[index].arrivesAt = max(now + 1, time)
    }
  }

  /// Lets Consul answer blocking queries, because something has changed.
  func wakeQueries() {
    for index in flights.indices
    where !flights[index].hasArrived && flights[index].question == .consul {
      flights[index].arrivesAt = min(flights[index].arrivesAt, now)
    }
  }
}
