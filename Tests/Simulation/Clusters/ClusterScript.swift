import TestSupport

/// The history of a cluster. Any bytes are a valid script.
struct ClusterScript: Equatable {
  /// The settings of the cluster, of Consul and of the redirector.
  var settings: ClusterSettings
  var events: [ClusterEvent]

  init(seed: UInt64) {
    var random = SplitMix(seed: seed)
    settings = ClusterSettings((0..<ClusterSettings.cloneByte).map { _ in random.byte() })
    // Half of the events are about the same node as the last one. Otherwise a node hardly ever has
    // both of two rare faults.
    var node: UInt8 = 0
    let settings = settings
    events = (0..<8 + random.below(20)).map { _ in
      var code = random.byte()
      if code & 1 == 0 { return ClusterEvent(0, random.byte(), random.byte()) }
      while !ClusterEvent(code, 0, 0).kind.matters(with: settings) { code = random.byte() | 1 }
      if random.byte() & 1 == 0 { node = random.byte() }
      return ClusterEvent(code, node, random.byte())
    }
  }

  init(bytes: [UInt8]) {
    settings = ClusterSettings(Array(bytes.prefix(ClusterSettings.bytes)))
    let rest = bytes.dropFirst(ClusterSettings.bytes)
    events = stride(from: rest.startIndex, to: rest.endIndex - 2, by: 3).map {
      ClusterEvent(rest[$0], rest[$0 + 1], rest[$0 + 2])
    }
  }

  var bytes: [UInt8] { settings.encoded + events.flatMap { [$0.code, $0.a, $0.b] } }

  /// The same history, in which a clone starts; nil in the modes that do not keep a clone out.
  func withClone(seed: UInt64) -> ClusterScript? {
    var random = SplitMix(seed: ~seed)
    var script = self
    script.settings = settings.withClone(sharesAPIAddress: random.below(4) == 0)
    guard script.settings.hasClone else { return nil }
    var start = [ClusterEvent(.startClone, node: random.byte(), random.byte())]
    if start[0].b & 1 == 1 {
      start += [
        ClusterEvent(0, 4, random.byte()), ClusterEvent(.startClone, node: random.byte(), 0),
      ]
    }
    // Most clones start early and in a quiet time, or the source would hardly ever be well.
    if random.below(4) > 0 { start.insert(Self.fiveSeconds, at: 0) }
    if random.below(4) > 0 { start += [Self.fiveSeconds, Self.fiveSeconds] }
    let position = random.below(2) == 0 ? 0 : random.below(events.count)
    script.events.insert(contentsOf: start, at: position)
    return script
  }

  /// The same history, in which a host loses its peers; nil without probes.
  func withPartition(seed: UInt64) -> ClusterScript? {
    guard settings.mode != .consul else { return nil }
    var random = SplitMix(seed: ~seed)
    var script = self
    let host = random.byte()
    let start = random.below(events.count)
    let end = start + random.below(events.count - start + 1)
    script.events.insert(
      contentsOf: [ClusterEvent(.regainPeers, node: host, 0), Self.fiveSeconds], at: end)
    script.events.insert(
      contentsOf: [
        ClusterEvent(0, 0, random.byte()), ClusterEvent(.losePeers, node: host, random.byte()),
        Self.fiveSeconds,
      ], at: start)
    return script
  }

  /// The same history, in which the node that was elected last enters maintenance; nil without
  /// Consul. A random `maintain` seldom hits the leader.
  func withMaintenance(seed: UInt64) -> ClusterScript? {
    guard settings.usesConsul else { return nil }
    var random = SplitMix(seed: ~seed)
    var script = self
    let position = random.below(events.count)
    let election = events[..<position].last { $0.kind == .elect || $0.kind == .split }
    script.events.insert(
      contentsOf: [Self.start, ClusterEvent(.maintain, node: election?.a ?? 0, 0)], at: position)
    return script
  }

  /// Every search begins with these. A thousand random scripts need not have their order of events.
  static var fixed: [ClusterScript] {
    failoversAfterSlowResponses + silences + silencesOfFive + silencesAfterADispute + clones
      + clonesAfterABlip
  }

  private static let start = ClusterEvent(0, 0, 50)
  private static let fiveSeconds = ClusterEvent(0, 4, 250)

  /// A failover after responses of over a second.
  private static var failoversAfterSlowResponses: [ClusterScript] {
    let threeSeconds = ClusterEvent(0, 4, 150)
    let events = [
      ClusterEvent(.slow, node: 0, 90), threeSeconds, ClusterEvent(.revive, node: 0, 0),
      threeSeconds, ClusterEvent(.elect, node: 1, 0), threeSeconds,
    ]
    return inEachModeWithProbes(events)
  }

  /// No node responds for two probes, for each of the three causes of `isolate`.
  private static var silences: [ClusterScript] {
    (0..<3).flatMap { (cause: UInt8) in
      inEachModeWithProbes([start, ClusterEvent(.isolate, node: 0, cause), fiveSeconds])
    }
  }

  /// The leader is lost, and two standbys stall. The other two are lost with the leader, or earlier.
  private static var silencesOfFive: [ClusterScript] {
    let twoLost = [ClusterEvent(.hang, node: 3, 0), ClusterEvent(.hang, node: 4, 0)]
    let silence = [ClusterEvent(.isolate, node: 0, 2)] + twoLost + [fiveSeconds]
    let together = [start] + silence
    let earlier = [start] + twoLost + [fiveSeconds] + silence
    return [together, earlier].flatMap { inEachModeWithProbes($0, nodeCount: 5) }
  }

  /// The leader queries of a dispute open a second connection to each node. Then the path is lost.
  private static var silencesAfterADispute: [ClusterScript] {
    let twoSeconds = ClusterEvent(0, 4, 100)
    return inEachModeWithProbes([
      start, ClusterEvent(.split, node: 1, 0), twoSeconds, ClusterEvent(.elect, node: 1, 0),
      twoSeconds, ClusterEvent(.isolate, node: 0, 0), fiveSeconds,
    ])
  }

  /// A clone starts, whole or before its election. Then the source's leader is sealed, both clusters
  /// elect, and that node dies.
  private static var clones: [ClusterScript] {
    let clone = ClusterEvent(.startClone, node: 0, 0)
    let later = [
      fiveSeconds, fiveSeconds, ClusterEvent(.seal, node: 0, 0), fiveSeconds,
      ClusterEvent(.elect, node: 4, 0), fiveSeconds, ClusterEvent(.elect, node: 1, 0),
      ClusterEvent(.die, node: 0, 0), fiveSeconds,
    ]
    let scripts = [[clone], [ClusterEvent(.startClone, node: 0, 1), fiveSeconds, clone]]
      .flatMap { inEachModeWithProbes([fiveSeconds] + $0 + later) }
    return [false, true].flatMap { allowingClone(scripts, sharesAPIAddress: $0) }
  }

  /// A clone is marked, and then no node responds for a while. The clone's nodes are back first.
  private static var clonesAfterABlip: [ClusterScript] {
    let blip = [
      fiveSeconds, ClusterEvent(.startClone, node: 0, 0), fiveSeconds, fiveSeconds,
      ClusterEvent(.isolate, node: 0, 0), fiveSeconds,
    ]
    let events = blip + (3..<6).map { ClusterEvent(.revive, node: $0, 0) } + [fiveSeconds]
    return allowingClone(inEachModeWithProbes(events), sharesAPIAddress: false)
  }

  private static func allowingClone(_ scripts: [ClusterScript], sharesAPIAddress: Bool)
    -> [ClusterScript]
  {
    scripts.compactMap { original in
      var script = original
      script.settings = original.settings.withClone(sharesAPIAddress: sharesAPIAddress)
      return script.settings.hasClone ? script : nil
    }
  }

  private static func inEachModeWithProbes(
    _ events: [ClusterEvent], nodeCount: UInt8 = 3
  ) -> [ClusterScript] {
    var random = SplitMix(seed: 1)
    return [ClusterSettings.Mode.verified, .direct, .seed].map { mode in
      let settings = ClusterSettings(mode: mode, nodeCount: nodeCount, seeds: .all, &random)
      var script = ClusterScript(bytes: settings.encoded)
      script.events = events
      return script
    }
  }
}

/// The nodes, and the redirector's options, encoded in eight bytes.
struct ClusterSettings: Equatable {
  static let bytes = 8
  /// The index of the byte that describes the clone. Those before it are drawn at random.
  static let cloneByte = 7
  private static let staleLimits: [Int64] = [300, 0, 20, 5]
  let encoded: [UInt8]
  /// How many nodes `Seeds.first` stands for.
  var seedCount = 1

  init(_ bytes: [UInt8]) {
    encoded = (0..<Self.bytes).map { $0 < bytes.count ? bytes[$0] : 0 }
  }

  /// All other options have their defaults.
  init(
    mode: Mode, nodeCount: UInt8, seeds: Seeds, staleSeconds: Int64 = 300, _ random: inout SplitMix
  ) {
    let modeCode = UInt8(Mode.allCases.firstIndex(of: mode) ?? 0)
    let seedsCode = UInt8(Seeds.allCases.firstIndex(of: seeds) ?? 0)
    let staleCode = UInt8(Self.staleLimits.firstIndex(of: staleSeconds) ?? 0)
    self.init([modeCode, nodeCount - 1, 0, staleCode, random.byte(), random.byte(), seedsCode << 5])
  }

  enum Mode: String, CaseIterable {
    /// Consul is queried, and probes are off.
    case consul
    /// Consul is queried, and the nodes are probed (`--verify-target`).
    case verified
    /// The listed nodes are probed (`--vault-addr`).
    case direct
    /// Seeds name the nodes to probe (`--vault-seed`).
    case seed
  }

  var mode: Mode { Mode.allCases[Int(encoded[0]) % Mode.allCases.count] }
  var usesConsul: Bool { mode == .consul || mode == .verified }
  var nodeCount: Int { Int(encoded[1]) % 5 + 1 }
  /// Clients must not be sent to the last node.
  var forbidsLast: Bool { encoded[2] & 1 == 1 && nodeCount > 1 }
  /// The second node has the tags of another cluster, and the redirector requires its own
  /// cluster's.
  var requiresTag: Bool { encoded[2] & 2 == 2 && usesConsul }
  /// All nodes share one name.
  var sharesName: Bool { encoded[2] & 4 == 4 && mode == .direct }
  /// At first, that name leads only to the first node.
  var startsWithOne: Bool { encoded[2] & 16 == 16 && sharesName }
  /// A template sends clients to the nodes' own names, even if the nodes share one.
  var usesTemplate: Bool { encoded[2] & 8 == 8 && !usesConsul }
  var staleSeconds: Int64 { Self.staleLimits[Int(encoded[3] & 3)] }
  var graceSeconds: Int64 { [5, 0][Int(encoded[3] >> 2 & 1)] }
  var agentCount: Int { Int(encoded[3] >> 3 & 1) + 1 }
  var randomSeed: UInt64 { UInt64(encoded[4]) << 8 | UInt64(encoded[5]) }
  /// The check takes several times as long as a script, so only a sample has it.
  var checksLiveness: Bool { randomSeed.isMultiple(of: 16) }

  /// Nodes can belong to a second cluster, which only `cluster_id` tells apart.
  var hasSecondCluster: Bool { encoded[6] & 1 == 1 && mode != .consul }
  /// How many nodes, the last ones, belong to it at the start.
  var strayCount: Int { hasSecondCluster ? min(Int(encoded[6] >> 1 & 3), nodeCount - 1) : 0 }
  /// `--cluster-id` names the first cluster.
  var pinsCluster: Bool { encoded[6] >> 3 & 3 == 3 && mode != .consul }

  /// A clone of the first cluster may start. It registers in the same service, or `--vault-addr`
  /// has its names, which do not resolve until then.
  var hasClone: Bool { encoded[Self.cloneByte] & 1 == 1 && (mode == .verified || mode == .direct) }
  /// All nodes, the clone's too, have one `api_addr`.
  var sharesAPIAddress: Bool { encoded[Self.cloneByte] & 2 == 2 && hasClone }

  /// The clone has a standby, and otherwise as many nodes as may vote in its source.
  var cloneNames: [String] {
    guard hasClone else { return [] }
    let voters = nodeCount - max(strayCount, forbidsLast ? 1 : 0) - (requiresTag ? 1 : 0)
    return (0..<max(2, voters)).map { "vault-clone-\($0)" }
  }

  func withClone(sharesAPIAddress: Bool) -> ClusterSettings {
    ClusterSettings(encoded.prefix(Self.cloneByte) + [sharesAPIAddress ? 3 : 1])
  }

  enum Seeds: String, CaseIterable {
    case first = "the first node"
    case last = "the last node"
    case all = "all nodes"
    case balancer = "a load balancer"
  }

  var seeds: Seeds { Seeds.allCases[Int(encoded[6] >> 5 & 3)] }
}

extension ClusterSettings: CustomStringConvertible {
  var description: String {
    "\(nodeCount) nodes by \(mode.rawValue), \(sharesName ? "all under one name, " : "")"
      + "\(startsWithOne ? "at first only the first one, " : "")"
      + "\(mode == .seed ? "seeded with \(seeds.rawValue), " : "")"
      + "\(hasSecondCluster ? "\(strayCount) in a second cluster, " : "")"
      + "\(hasClone ? "\(cloneNames.count) in a clone, " : "")"
      + "\(sharesAPIAddress ? "with one api_addr, " : "")"
      + "\(pinsCluster ? "with --cluster-id, " : "")"
      + "\(usesTemplate ? "by a template, " : "")"
      + "\(forbidsLast ? "the last one forbidden, " : "")"
      + "\(requiresTag ? "the second of another cluster, " : "")stale after \(staleSeconds) s, "
      + "grace \(graceSeconds) s, \(agentCount) agents"
  }
}

/// One event, encoded in three bytes. Any three bytes are valid.
struct ClusterEvent: Equatable {
  enum Kind: CaseIterable {
    case advance, elect, split, lose, die, hang, revive, breakTLS, impersonate, seal, slow,
      endConnection
    case syncTags, deregister, register, failSerf, failCheck, passChecks, maintain, unmaintain
    case agentDown, agentHung, agentUp, loseLeader, findLeader, hide, show, rebuild, reload, move
    case failNames, fewNames, findNames, renumber
    case rateLimit, rejectCertificate, reinitialize, replace, isolate, jitter, restart
    case startClone, losePeers, regainPeers

    /// The kinds that only fixed scripts and the variants of a seed have, by their codes.
    static let inserted: [UInt8: Kind] = [0xFE: .startClone, 0xFC: .losePeers, 0xFA: .regainPeers]
    /// The kinds that odd codes stand for. One more would change the history of every seed.
    static let drawn = allCases.filter { !inserted.values.contains($0) }

    /// Whether a redirector with these settings can notice the event.
    func matters(with settings: ClusterSettings) -> Bool {
      switch self {
      case .die, .hang, .revive, .breakTLS, .impersonate, .slow, .endConnection, .rateLimit,
        .rejectCertificate, .isolate, .jitter, .losePeers, .regainPeers:
        settings.mode != .consul
      case .reinitialize: settings.hasSecondCluster
      case .startClone: settings.hasClone
      case .renumber: settings.mode != .verified
      case .replace: settings.mode == .seed
      case .syncTags, .deregister, .register, .failSerf, .failCheck, .passChecks, .maintain,
        .unmaintain, .agentDown, .agentHung, .agentUp, .loseLeader, .findLeader, .hide, .show,
        .rebuild:
        settings.usesConsul
      default: true
      }
    }
  }

  let code: UInt8
  let a: UInt8
  let b: UInt8

  init(_ code: UInt8, _ a: UInt8, _ b: UInt8) {
    self.code = code
    self.a = a
    self.b = b
  }

  /// For any kind but `advance`.
  init(_ kind: Kind, node: UInt8, _ b: UInt8) {
    let drawn = Kind.drawn.firstIndex(of: kind).map { UInt8($0) << 1 | 1 }
    let inserted = Kind.inserted.first { $0.value == kind }?.key
    self.init(drawn ?? inserted ?? 0, node, b)
  }

  /// Half of the codes only let time pass.
  var kind: Kind {
    if let kind = Kind.inserted[code] { return kind }
    return code & 1 == 0 ? .advance : Kind.drawn[Int(code >> 1) % Kind.drawn.count]
  }

  /// How long an `advance` is: mostly as long as a few probes, sometimes as long as a blocking
  /// query or the stale limit.
  var milliseconds: Int64 {
    switch a & 7 {
    case 0...3: Int64(b) * 4
    case 4, 5: Int64(b) * 20
    default: Int64(b) * (a >= 0xE0 ? 300 : 40)
    }
  }
}

extension ClusterEvent: CustomStringConvertible {
  var description: String {
    kind == .advance ? "advance \(milliseconds) ms" : "\(kind) a=\(a) b=\(b)"
  }
}
