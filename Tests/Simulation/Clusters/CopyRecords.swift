@testable import Discovery

/// Records how a restored copy appeared, and checks that it gets no client if the redirector could
/// tell it from its source. A restart forgets that.
struct CopyRecords {
  private enum Phase {
    /// The copy has not started.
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
  /// Since when all of the copy's nodes have responded and named one leader, and its name.
  private var whole: (leader: String, since: Int64)?

  /// The copy must get no client.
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
    let copies = world.nodes.filter(\.isCopy)
    let copyKeys = Set(copies.map(world.key(of:)))
    switch phase {
    case .absent where copies.isEmpty:
      recordTarget(target, prompt: prompt, world)
    case .absent:
      phase = .unknown
      if let well, world.now - well.since >= Self.settleTime {
        phase = .beside(target: well.target)
      }
    case .beside(let source) where Self.isWell(source, prompt: prompt, world):
      guard target == source else {
        throw Violation(
          "a copy that starts beside a backed target changes nothing for clients",
          "\(source), but published is \(target ?? "none")")
      }
      recordLeader(of: copies, prompt: prompt, world)
      if let whole, world.now - whole.since >= Self.markTime { phase = .marked(copyKeys) }
    case .marked(let keys):
      // While a second cluster is chosen, the source's standbys are excluded.
      let hasStandby = !world.settings.hasSecondCluster && standbys.contains(where: Self.isSource)
      let isSourceThere = hasStandby || present.contains { familiar.contains(world.key(of: $0)) }
      guard isSourceThere, keys == copyKeys, keys.isSubset(of: listed.map(world.key(of:))) else {
        phase = .unknown
        return
      }
      if let target, keys.contains(target) {
        throw Violation("a marked copy gets no client while its source is there", target)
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
    of copies: [ClusterNode], prompt: [ClusterNode], _ world: ClusterWorld
  ) {
    guard let leader = copies.first(where: \.reportsActive)?.name,
      prompt.count(where: { $0.isCopy && $0.knownLeader == leader }) == copies.count
    else {
      whole = nil
      return
    }
    if whole?.leader != leader { whole = (leader, world.now) }
  }

  private static func isSource(_ node: ClusterNode) -> Bool {
    !node.isCopy && node.clusterID == ClusterNode.firstCluster
  }

  /// The node is the source's only leader, and has as many votes as the copy has nodes.
  private static func isWell(_ key: String, prompt: [ClusterNode], _ world: ClusterWorld) -> Bool {
    let leaders = world.nodes.filter { isSource($0) && $0.state == .active }
    guard leaders.map(world.key(of:)) == [key] else { return false }
    let voters = prompt.filter { isSource($0) && $0.knownLeader == leaders[0].name }
    return voters.contains(where: \.reportsActive) && voters.count >= world.settings.copyNames.count
  }
}
