@testable import Discovery
import Redirect

/// Records what `DiscoveryMachine` was told, and checks that its decisions match.
struct ClusterRecords {
  /// A node's last answer.
  ///
  /// `times` silences count against a node: the first one, and each further one if another node has
  /// answered since then.
  private enum Word: Equatable {
    case affirms(since: Int), denies, silent(times: Int), unclear
  }

  private var words: [String: Word] = [:]
  private var haveAffirmed: Set<String> = []
  /// When the question was asked that each node answered last.
  private var answeredAt: [String: Int64] = [:]
  /// When each node last began to be silent.
  private var silentSince: [String: Int64] = [:]
  /// The nodes whose last answer was none, or not Vault's.
  private var failed: Set<String> = []
  /// How Consul last listed each node, without answers that do not count.
  private var named: [String: ClusterNode] = [:]
  /// The nodes of Consul's last complete answer and of partial answers since; nil before the first.
  private var listed: Set<String>?
  private var lastOld: ClusterConsul.Word?
  private var doubtful: Set<String> = []
  /// When an answer last confirmed what is published.
  private var lastKnown: Int64?
  /// Since when each node could have been found.
  private var readySince: [String: Int64] = [:]
  /// Since when clients have not been sent to an active node.
  private var unservedSince: Int64?
  /// Since when Consul's complete answers have not listed the published node.
  private var unlistedSince: Int64?
  private var asked: [String: [Int64]] = [:]
  /// When a lookup last found each address, when a lookup last found several, and what the last
  /// lookup of each name found.
  private var foundAt: [String: Int64] = [:]
  private var severalAt: Int64?
  private var lastFound: [String: Set<String>] = [:]
  private var published: String?
  /// The host that clients are sent to.
  private var publishedHost: String?

  /// The most questions to one server in a second: one every 50 ms less a quarter, and some out of
  /// turn.
  private static let probesMax = 45
  private static let queriesMax = 25
  /// How many milliseconds may pass until a node that can be found is published.
  private static let findTime: Int64 = 500

  mutating func asked(_ question: Query, now: Int64, in world: ClusterWorld) throws {
    let key: String
    switch question {
    case .consul: key = "consul"
    case .probe(.health(let endpoint)): key = world.key(of: endpoint)
    case .probe(.activeTime(let endpoint)): key = world.key(of: endpoint) + " active time"
    }
    try asked(key, now: now)
  }

  mutating func lookedUp(_ question: DNSQuery, now: Int64) throws {
    let key = "\(question)"
    let recent = (asked[key] ?? []).filter { now - $0 < 1000 } + [now]
    asked[key] = recent
    // One lookup a second, and some out of turn after a reload.
    if recent.count > 4 {
      throw Violation(
        "no name is looked up too often", "\(question.host) \(recent.count) times in a second")
    }
  }

  mutating func found(
    _ answer: DNSResult, of question: DNSQuery, now: Int64, in world: ClusterWorld
  ) {
    // Other lookups only tell whether a target is this redirector itself. They do not find nodes.
    guard case .success(let list) = answer, question.wantsNames == world.settings.usesTemplate
    else { return }
    let hosts = list.map(\.address.host)
    for host in hosts { foundAt[host] = now }
    if hosts.count > 1 { severalAt = now }
    lastFound[question.host] = Set(hosts)
  }

  private mutating func asked(_ key: String, now: Int64) throws {
    let recent = (asked[key] ?? []).filter { now - $0 < 1000 } + [now]
    asked[key] = recent
    if recent.count > (key == "consul" ? Self.queriesMax : Self.probesMax) {
      throw Violation("no server is asked too often", "\(key) \(recent.count) times in a second")
    }
  }

  mutating func heard(
    _ result: Result<OutboundResponse, OutboundFailure>, of question: Query, askedAt: Int64,
    word: ClusterConsul.Word?, in world: ClusterWorld
  ) throws {
    switch question {
    case .consul: try heardConsul(result, word, in: world)
    case .probe(.health(let endpoint)):
      let key = world.key(of: endpoint)
      heardNode(key, result, askedAt: askedAt, in: world)
      if words[key] == .affirms(since: 0) { haveAffirmed.insert(key) }
      if world.settings.mode == .direct, world.published == nil, case .success = result {
        lastKnown = world.now
      }
    case .probe(.activeTime): break
    }
    if case .probe(.health(let endpoint)) = question,
      world.publishedKey == world.key(of: endpoint), case .affirms? = words[world.key(of: endpoint)]
    {
      lastKnown = world.now
    }
  }

  private mutating func heardNode(
    _ name: String, _ result: Result<OutboundResponse, OutboundFailure>, askedAt: Int64,
    in world: ClusterWorld
  ) {
    failed.insert(name)
    switch result {
    case .failure(let failure) where failure.kind == .refused: words[name] = .denies
    case .failure:
      // The node could not be found while this question was open.
      readySince[name] = nil
      guard case .silent(let times)? = words[name], let start = silentSince[name] else {
        (words[name], silentSince[name]) = (.silent(times: 1), world.now)
        return
      }
      let isHeard = words.contains { other, word in
        other != name && (word == .denies || word == .affirms(since: 0))
          && answeredAt[other] ?? 0 > start && !isRefusing(other, world)
          && isListed(other, world) && !isBarred(other, world)
      }
      if isHeard { words[name] = .silent(times: times + 1) }
    case .success(let answer):
      answeredAt[name] = askedAt
      let text = String(decoding: answer.body, as: UTF8.self)
      let isVaults = text.hasPrefix("{\"initialized\":true")
      if isVaults, answer.status == 200, text.hasSuffix("\"standby\":false}") {
        words[name] = .affirms(since: 0)
        failed.remove(name)
      } else if isVaults, answer.status != 200 {
        words[name] = .denies
        failed.remove(name)
      } else {
        words[name] = .unclear
      }
    }
  }

  private mutating func heardConsul(
    _ result: Result<OutboundResponse, OutboundFailure>, _ word: ClusterConsul.Word?,
    in world: ClusterWorld
  ) throws {
    guard case .success = result, let word else {
      if let lastOld, Self.confirms(lastOld, world.published?.name) { lastKnown = world.now }
      lastOld = nil
      return
    }
    if word.isOld {
      lastOld = word
      // Nodes that an outdated answer takes out of service may be published, but need not be.
      doubtful.formUnion(word.nodes.filter { $0.isMaintained || $0.isForeign }.map(\.name))
      return
    }
    lastOld = nil
    doubtful = []
    let active = word.nodes.filter { node in
      Self.isNamedActive(node) && !(world.settings.requiresTag && node.isForeign)
    }
    let permitted = active.filter { Self.isPermitted($0, world) }
    if word.isPartial, active.isEmpty, world.settings.mode == .consul {
      // If the catalogue stays empty, the redirector believes it after a while.
      if world.consul.isRebuilding { lastKnown = world.now }
      return
    }
    for node in word.nodes { named[node.name] = node }
    if !word.isPartial || word.nodes.isEmpty {
      // An empty list may be incomplete, or be believed after a while. In both cases no node has to
      // be found because of it.
      listed = Set(word.nodes.map(\.name))
    } else {
      listed = (listed ?? []).union(word.nodes.map(\.name))
    }
    if !word.isPartial || !active.isEmpty { lastKnown = world.now }
    guard world.settings.mode == .consul else { return }
    // Nodes are not asked themselves, so only Consul's answer counts.
    if !permitted.isEmpty, !permitted.contains(where: { $0.name == world.published?.name }) {
      throw Violation(
        "a node that Consul lists as active is published",
        "\(permitted.map(\.name)), but published is \(world.published?.name ?? "none")")
    }
    if !word.isPartial, let name = world.published?.name,
      let node = word.nodes.first(where: { $0.name == name }), !Self.isNamedActive(node)
    {
      throw Violation("a node that Consul lists as inactive is not published", name)
    }
  }

  private static func isNamedActive(_ node: ClusterNode) -> Bool {
    node.tag == "active" && !node.serfFails && !node.checkFails && !node.isMaintained
  }

  /// An outdated answer confirms the published node only if it lists that node as active.
  private static func confirms(_ word: ClusterConsul.Word, _ name: String?) -> Bool {
    name == nil || word.nodes.contains { $0.name == name && isNamedActive($0) }
  }

  private static func isPermitted(_ node: ClusterNode, _ world: ClusterWorld) -> Bool {
    node.isAllowed && !(world.isMoved && node.name == "vault-0")
      && !(world.settings.requiresTag && node.isForeign)
  }

  /// Checks what must hold at any time.
  mutating func check(_ world: ClusterWorld) throws {
    let targets = (world.machine.nodes?.nodes ?? []).map(\.node.target)
    if Set(targets).count < targets.count {
      throw Violation("a node is listed once", "\(targets.map(\.authority))")
    }
    // Only Consul's answers count, and the last one has expired. From now on an outdated answer may
    // decide, which may list other nodes as active.
    if world.settings.mode == .consul, world.machine.publisher.status.state == .expired {
      named = [:]
    }
    let name = world.publishedKey
    try checkPublished(name, world)
    try checkChange(to: name, world)
    try checkFound(name, world)
    try checkUnlisted(name, world)
    try checkExpiry(name, world)
    (published, publishedHost) = (name, world.published?.target.host)
  }

  private func isListed(_ name: String, _ world: ClusterWorld) -> Bool {
    guard world.settings.mode == .direct else { return listed?.contains(name) == true }
    if lastFound.values.contains(where: { $0.contains(name) }) { return true }
    // For a minute, a name that stands for several nodes keeps addresses that the last answer left
    // out, unless the nodes there fail.
    if failed.contains(name) { return false }
    return [foundAt[name], severalAt].allSatisfy { time in
      time.map { world.now - $0 < 45_000 } ?? false
    }
  }

  private func isBarred(_ name: String, _ world: ClusterWorld) -> Bool {
    guard let node = world.node(withKey: name) else { return true }
    if !node.isAllowed || world.isOurs(node, key: name) { return true }
    guard world.settings.mode != .direct, let known = named[name] else { return false }
    return known.isMaintained || (world.settings.requiresTag && known.isForeign)
  }

  private func checkPublished(_ name: String?, _ world: ClusterWorld) throws {
    guard let name else { return }
    // Clients may be sent to the name that all nodes share, even if the node behind it is called
    // like this machine, or is not allowed by its own name: only the name that clients get counts.
    let isOthers =
      world.settings.sharesName && world.published?.target.host == ClusterNames.shared
      && !world.machine.localHosts.contains(name)
    if isBarred(name, world), !isOthers {
      throw Violation("a barred node is never published", name)
    }
    let report = world.machine.publisher.status.nodes.first {
      $0.address == world.published?.target.authority
    }
    if report?.reason != nil || report == nil {
      throw Violation(
        "the status report matches the published node", "\(name): \(report?.reason ?? "no report")")
    }
    guard world.settings.mode != .consul else { return }
    if !haveAffirmed.contains(name) {
      throw Violation("a node is published only after its own answer", name)
    }
    switch words[name] {
    case .denies: throw Violation("a node that denies being active is not published", name)
    case .silent(let times) where times >= 2:
      throw Violation("a node that is lost is not published", name)
    default: break
    }
  }

  /// The node refuses connections, which does not prove that the redirector's own network works.
  private func isRefusing(_ name: String, _ world: ClusterWorld) -> Bool {
    world.machine.nodes?.nodes.contains {
      $0.place.endpoint.key == name && !$0.word.state.isAnswer
    } ?? false
  }

  private func checkChange(to name: String?, _ world: ClusterWorld) throws {
    guard let old = published, old != name, world.settings.mode != .consul, !isBarred(old, world),
      words[old] == .affirms(since: 0)
    else { return }
    // The node has moved. Its name leads to its new address, or to no node that clients may be sent
    // to.
    if let node = world.node(withKey: old), world.key(of: node) != old { return }
    // So it seems if the name stood for this node alone, and leads to another one now.
    let found = lastFound[ClusterNames.shared]
    if publishedHost == ClusterNames.shared, found?.contains(old) == false { return }
    if name == nil, world.machine.publisher.status.state != .expired {
      throw Violation("a node that reports itself as active stays published", old)
    }
    if let name, words[name] != .affirms(since: 0) {
      throw Violation(
        "a node that reports itself as active stays published", "\(old), but published is \(name)")
    }
  }

  private mutating func checkFound(_ name: String?, _ world: ClusterWorld) throws {
    guard world.settings.mode != .consul else { return }
    var ready: [String: Int64] = [:]
    for node in world.nodes {
      let key = world.key(of: node)
      let isReady =
        node.affirms && node.latency <= 30 && isListed(key, world) && !isBarred(key, world)
        && !doubtful.contains(key) && !world.isWaiting(for: key)
      ready[key] = isReady ? readySince[key] ?? world.now : nil
    }
    readySince = ready
    try checkSplit(name, world)
    let isServed = world.nodes.contains { world.key(of: $0) == name && $0.affirms }
    unservedSince = isServed ? nil : unservedSince ?? world.now
    guard let unservedSince, world.now - unservedSince > Self.findTime,
      let found = readySince.first(where: { world.now - $0.value > Self.findTime })
    else { return }
    throw Violation(
      "an active node is found in time", "\(found.key), but published is \(name ?? "none")")
  }

  /// If two nodes have reported themselves as active for a while, the one that became active last
  /// must be published.
  private func checkSplit(_ name: String?, _ world: ClusterWorld) throws {
    let active = world.nodes.filter { node in
      let key = world.key(of: node)
      return readySince[key].map { world.now - $0 > 4 * Self.findTime } ?? false
        && words[key] == .affirms(since: 0)
    }
    guard let served = active.first(where: { world.key(of: $0) == name }),
      let later = active.first(where: { $0.activeSince > served.activeSince })
    else { return }
    throw Violation(
      "of two active nodes the later one is published",
      "\(later.name), but published is \(served.name)")
  }

  /// After the grace period, a published node that Consul no longer lists must yield to a listed
  /// one that has reported itself as active for a while.
  private mutating func checkUnlisted(_ name: String?, _ world: ClusterWorld) throws {
    guard world.settings.mode == .verified, let name, name == published,
      listed?.contains(name) == false, world.machine.catalogue?.completeness == .complete,
      world.machine.publisher.status.state == .current
    else {
      unlistedSince = nil
      return
    }
    let since = unlistedSince ?? world.now
    unlistedSince = since
    guard world.now - since > world.settings.graceSeconds * 1000 + 4 * Self.findTime,
      let other = readySince.first(where: { key, time in
        world.now - time > 4 * Self.findTime && words[key] == .affirms(since: 0)
      })
    else { return }
    throw Violation(
      "a node that Consul no longer lists yields to a listed one",
      "\(other.key), but published is \(name)")
  }

  private func checkExpiry(_ name: String?, _ world: ClusterWorld) throws {
    let limit = world.settings.staleSeconds * 1000
    guard limit > 0, name != nil, let lastKnown else { return }
    if world.now - lastKnown > limit + 20 {
      throw Violation(
        "a node that no answer confirms expires", "\(world.now - lastKnown) ms without an answer")
    }
  }
}

extension NodePlace.Endpoint {
  /// The key that `ClusterWorld` uses for the endpoint; nil if there is no address to ask.
  fileprivate var key: String? {
    if case .known(let endpoint) = self {
      endpoint.addresses.first ?? endpoint.target.host
    } else {
      nil
    }
  }
}
