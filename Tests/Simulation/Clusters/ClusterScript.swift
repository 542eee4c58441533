import TestSupport

/// The history of a cluster. Any bytes are a valid script.
struct ClusterScript: Equatable {
  /// The settings of the cluster, of Consul and of the redirector.
  var settings: ClusterSettings
  var events: [ClusterEvent]

  init(seed: UInt64) {
    var random = SplitMix(seed: seed)
    settings = ClusterSettings((0..<ClusterSettings.bytes).map { _ in random.byte() })
    // Half of the events are about the same node as the last one. Otherwise a node hardly ever has
    // both of two rare faults.
    var node: UInt8 = 0
    let settings = settings
    events = (0..<8 + random.below(20)).map { _ in
      var code = random.byte()
      // An odd code is never an `advance`, so the same share of the events lets time pass.
      while !ClusterEvent(code, 0, 0).kind.matters(with: settings) { code = random.byte() | 1 }
      if code & 1 == 0 { return ClusterEvent(code, random.byte(), random.byte()) }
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

  /// Every search begins with these. A thousand random scripts need not have their order of events.
  static var fixed: [ClusterScript] {
    failoversAfterSlowResponses + silences + silencesOfFive + silencesAfterADispute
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

/// The nodes, and the redirector's options, encoded in seven bytes.
struct ClusterSettings: Equatable {
  static let bytes = 7
  let encoded: [UInt8]
  /// How many nodes `Seeds.first` stands for.
  var seedCount = 1

  init(_ bytes: [UInt8]) {
    encoded = (0..<Self.bytes).map { $0 < bytes.count ? bytes[$0] : 0 }
  }

  /// All other options have their defaults.
  init(mode: Mode, nodeCount: UInt8, seeds: Seeds, _ random: inout SplitMix) {
    let modeCode = UInt8(Mode.allCases.firstIndex(of: mode) ?? 0)
    let seedsCode = UInt8(Seeds.allCases.firstIndex(of: seeds) ?? 0)
    self.init([modeCode, nodeCount - 1, 0, 0, random.byte(), random.byte(), seedsCode << 5])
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
  var staleSeconds: Int64 { [300, 0, 20, 5][Int(encoded[3] & 3)] }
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

    /// Whether a redirector with these settings can notice the event.
    func matters(with settings: ClusterSettings) -> Bool {
      switch self {
      case .die, .hang, .revive, .breakTLS, .impersonate, .slow, .endConnection, .rateLimit,
        .rejectCertificate, .isolate, .jitter:
        settings.mode != .consul
      case .reinitialize: settings.hasSecondCluster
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
    let index = UInt8(Kind.allCases.firstIndex(of: kind) ?? 0)
    self.init(index << 1 | 1, node, b)
  }

  /// Half of the codes only let time pass.
  var kind: Kind { code & 1 == 0 ? .advance : Kind.allCases[Int(code >> 1) % Kind.allCases.count] }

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
