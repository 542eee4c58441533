@testable import Discovery

/// Records how a clone appeared, and checks that it gets no client if the redirector could
/// tell it from its source. A restart forgets that.
struct CloneRecords {
  private enum Phase {
    /// The clone has not started.
    case absent
    /// It has started beside this target, which has been well ever since.
    case beside(target: String)
    /// It has run there for long enough to be marked, with the nodes that have these keys.
    case marked(Set<String>)
    /// The redirector cannot know which cluster is the source.
    case unknown
  }

  /// How long the source must have been well, so that the redirector has seen all of it.
  private static let settleTime: Int64 = 3000
  /// The 3 s until a mark, after a probe of each standby and the leader queries.
  private static let markTime: Int64 = 6000

  private var phase = Phase.absent
  /// The source's nodes that have been the target, or have responded while there was none.
  private var familiar: Set<String> = []
  /// The `leader_cluster_address` in each node's last response.
  private var votes: [String: String] = [:]
  /// The target, while it is well, and since when.
  private var well: (target: String, since: Int64)?
  /// Since when all of the clone's nodes have responded and named one leader, and its name.
  private var whole: (leader: String, since: Int64)?

  /// The clone must get no client.
  var isKeptOut: Bool {
    switch phase {
    case .beside, .marked: true
    case .absent, .unknown: false
    }
  }

  /// The nodes whose last response named the same leader as this node's.
  func voters(for key: String) -> [String] {
    votes.filter { $0.value == votes[key] }.map(\.key)
  }

  mutating func received(leader result: OutboundResult, from key: String) {
    votes[key] = result.string("leader_cluster_address")
  }

  mutating func respondedWithoutTarget(_ key: String, in world: ClusterWorld) {
    if world.node(withKey: key).map(Self.isSource) == true { familiar.insert(key) }
  }

  /// - Parameters:
  ///   - listed: the nodes that are listed, and not excluded.
  ///   - present: those of them that respond as Vault, or are unreachable but certainly not down.
  ///   - standbys: those of them whose last response was that of a standby with a leader.
  ///   - prompt: those of them that serve, and respond at once.
  mutating func check(
    _ target: String?, listed: [ClusterNode], present: [ClusterNode], standbys: [ClusterNode],
    prompt: [ClusterNode], _ world: ClusterWorld
  ) throws {
    let clones = world.nodes.filter(\.isClone)
    let cloneKeys = Set(clones.map(world.key(of:)))
    switch phase {
    case .absent where clones.isEmpty:
      recordTarget(target, prompt: prompt, world)
    case .absent:
      phase = .unknown
      if let well, world.now - well.since >= Self.settleTime {
        phase = .beside(target: well.target)
      }
    case .beside(let source) where Self.isWell(source, prompt: prompt, world):
      guard target == source else {
        throw Violation(
          "a clone that starts beside a backed target changes nothing for clients",
          "\(source), but published is \(target ?? "none")")
      }
      recordLeader(of: clones, prompt: prompt, world)
      if let whole, world.now - whole.since >= Self.markTime { phase = .marked(cloneKeys) }
    case .marked(let keys):
      // While a second cluster is chosen, the source's standbys are excluded.
      let hasStandby = !world.settings.hasSecondCluster && standbys.contains(where: Self.isSource)
      let isSourceThere = hasStandby || present.contains { familiar.contains(world.key(of: $0)) }
      guard isSourceThere, keys == cloneKeys, keys.isSubset(of: listed.map(world.key(of:))) else {
        phase = .unknown
        return
      }
      if let target, keys.contains(target) {
        throw Violation("a marked clone gets no client while its source is there", target)
      }
    case .beside, .unknown:
      phase = .unknown
    }
  }

  private mutating func recordTarget(
    _ target: String?, prompt: [ClusterNode], _ world: ClusterWorld
  ) {
    guard let target, Self.isWell(target, prompt: prompt, world) else {
      well = nil
      return
    }
    familiar.insert(target)
    if well?.target != target { well = (target, world.now) }
  }

  private mutating func recordLeader(
    of clones: [ClusterNode], prompt: [ClusterNode], _ world: ClusterWorld
  ) {
    guard let leader = clones.first(where: \.reportsActive)?.name,
      prompt.count(where: { $0.isClone && $0.knownLeader == leader }) == clones.count
    else {
      whole = nil
      return
    }
    if whole?.leader != leader { whole = (leader, world.now) }
  }

  private static func isSource(_ node: ClusterNode) -> Bool {
    !node.isClone && node.clusterID == ClusterNode.firstCluster
  }

  /// The node is the source's only leader, and has as many votes as the clone has nodes.
  private static func isWell(_ key: String, prompt: [ClusterNode], _ world: ClusterWorld) -> Bool {
    let leaders = world.nodes.filter { isSource($0) && $0.state == .active }
    guard leaders.map(world.key(of:)) == [key] else { return false }
    let voters = prompt.filter { isSource($0) && $0.knownLeader == leaders[0].name }
    return voters.contains(where: \.reportsActive)
      && voters.count >= world.settings.cloneNames.count
  }
}
