@testable import Discovery
import Redirect
import Testing

/// Every node misses its probes, but some complete TLS handshakes. `a` is the leader.
struct StalledStandbyTests {
  struct Outage: CustomTestStringConvertible {
    let testDescription: String
    /// The hosts whose packets are dropped.
    let lost: [String]
    /// The hosts that complete handshakes, and hang.
    let stalled: [String]
    /// The pooled connections to each host.
    let connections: Int

    var hosts: [String] { (lost + stalled).sorted() }

    init(_ name: String, lost: [String] = [], stalled: [String] = [], connections: Int = 1) {
      testDescription = name
      self.lost = lost
      self.stalled = stalled
      self.connections = connections
    }
  }

  private static let modes: [FakeCluster.Mode] = [.direct, .consul]
  private static let powerLoss = Outage("power loss", lost: ["a"], stalled: ["b", "c"])
  private static let deadLeaders = [
    powerLoss,
    Outage("pooled connections", lost: ["a"], stalled: ["b", "c"], connections: 3),
    Outage("two of three standbys", lost: ["a", "d"], stalled: ["b", "c"]),
    Outage("three of four standbys", lost: ["a", "e"], stalled: ["b", "c", "d"]),
  ]
  private static let partition = Outage(
    "two of four standbys", lost: ["a", "d", "e"], stalled: ["b", "c"])
  private static let lostPaths = [
    partition,
    Outage("no path", lost: ["a", "b", "c"]),
    Outage("no path, and pooled connections", lost: ["a", "b", "c"], connections: 3),
    Outage("a standby on this host", lost: ["a", "c"], stalled: ["b"]),
    Outage("all connect and hang", stalled: ["a", "b", "c"]),
    Outage("all hang, and pooled connections", stalled: ["a", "b", "c"], connections: 3),
  ]
  /// The default `--probe-timeout`, and the pause between two probes of a search.
  private static let oneProbe = Duration.milliseconds(2060)

  private func cluster(
    _ mode: FakeCluster.Mode, hosts: [String] = ["a", "b", "c"], names: [String: [String]] = [:]
  ) throws -> FakeCluster {
    let cluster = try FakeCluster(hosts, mode: mode)
    cluster.fixture.names = names
    for host in hosts { cluster.nodes[host] = host == "a" ? .active("a") : .standby(of: "a") }
    cluster.run()
    return cluster
  }

  /// Changes all hosts at one moment, and runs until each has missed a probe.
  private func begin(_ outage: Outage, in cluster: FakeCluster) throws {
    for host in outage.lost { cluster.nodes[host] = .unreachable }
    for host in outage.stalled { cluster.nodes[host] = .timingOut(handshake: .completed) }
    for host in outage.hosts { cluster.deadConnections[host] = outage.connections }
    cluster.delay = { _ in .seconds(2) }
    func haveAllMissed() -> Bool {
      cluster.fixture.machine.inventory.prober?.nodes.allSatisfy(\.result.isFailure) == true
    }
    for _ in 0..<300 where !haveAllMissed() { cluster.run(for: .milliseconds(10)) }
    try #require(haveAllMissed())
  }

  private func isHolding(_ cluster: FakeCluster) -> Bool {
    cluster.fixture.cell.destination.load().isSuspect
  }

  private func expectHoldUntilTheSuccessor(_ cluster: FakeCluster) throws {
    for _ in 0..<300 {
      try #require(isHolding(cluster))
      cluster.run(for: .milliseconds(50))
    }
    cluster.nodes["b"] = .active("b")
    cluster.run()
    #expect(cluster.target == "b")
  }

  private func expectReleaseAfterTheNextProbe(_ cluster: FakeCluster) throws {
    #expect(isHolding(cluster))
    cluster.run(for: Self.oneProbe)
    for _ in 0..<20 {
      try #require(!isHolding(cluster) && cluster.target == "a")
      cluster.run(for: .milliseconds(500))
    }
  }

  @Test(arguments: modes, deadLeaders)
  func clientsWaitForTheSuccessorOfADeadLeader(mode: FakeCluster.Mode, outage: Outage) throws {
    let cluster = try cluster(mode, hosts: outage.hosts)
    try begin(outage, in: cluster)
    try expectHoldUntilTheSuccessor(cluster)
  }

  @Test(arguments: modes)
  func standbysThatDiedEarlierDoNotEndTheHold(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode, hosts: ["a", "b", "c", "d", "e"])
    let dead = ["d", "e"]
    for host in dead { cluster.nodes[host] = .unreachable }
    cluster.delay = { dead.contains($0.host) ? .seconds(2) : .zero }
    cluster.run(for: .seconds(4))
    try begin(Self.powerLoss, in: cluster)
    try expectHoldUntilTheSuccessor(cluster)
  }

  @Test func aLostStandbyWithTwoNamesCountsOnce() throws {
    let oneNode = ["d": ["10.0.0.4"], "e": ["10.0.0.4"]]
    let cluster = try cluster(.direct, hosts: Self.partition.hosts, names: oneNode)
    try begin(Self.partition, in: cluster)
    try expectHoldUntilTheSuccessor(cluster)
  }

  /// The leader may be healthy, and only beyond a partition.
  @Test(arguments: modes)
  func handshakesNeitherExtendTheHoldNorDropTheTarget(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    try begin(Self.powerLoss, in: cluster)
    cluster.run(for: .seconds(25))
    #expect(isHolding(cluster))
    cluster.run(for: .seconds(1))
    #expect(!isHolding(cluster))
    #expect(cluster.target == "a")
  }

  @Test(arguments: modes, lostPaths)
  func otherwiseTheHoldEndsWithTheNextProbe(mode: FakeCluster.Mode, outage: Outage) throws {
    let cluster = try cluster(mode, hosts: outage.hosts)
    try begin(outage, in: cluster)
    try expectReleaseAfterTheNextProbe(cluster)
  }

  @Test func aStalledStandbyWithTwoNamesCountsOnce() throws {
    let outage = Outage("c has two names", lost: ["a", "d", "e"], stalled: ["b", "c", "c2"])
    let oneNode = ["c": ["10.0.0.3"], "c2": ["10.0.0.3"]]
    let cluster = try cluster(.direct, hosts: outage.hosts, names: oneNode)
    try begin(outage, in: cluster)
    try expectReleaseAfterTheNextProbe(cluster)
  }

  /// A firewall has forgotten the connections to a healthy leader.
  @Test(arguments: FakeCluster.Mode.allCases)
  func deadConnectionsDoNotDropAHealthyLeader(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    cluster.deadConnections["a"] = 2
    cluster.run(for: .seconds(6))
    #expect(cluster.deadConnections["a"] == 0)
    #expect(cluster.logged("active_node_changed").count == 1)
    #expect(!isHolding(cluster) && cluster.target == "a")
    cluster.run()
    #expect(cluster.requests.count(where: \.needsNewConnection) == 0)
  }

  @Test func seedsAndALoneStandbyAreNoEvidence() throws {
    let oneNode = ["b": ["10.0.0.2"], "c": ["10.0.0.2"]]
    let clusters = [
      try cluster(.seed), try cluster(.direct, hosts: ["a", "b"]),
      try cluster(.direct, names: oneNode),
    ]
    for cluster in clusters {
      try begin(Self.powerLoss, in: cluster)
      #expect(!isHolding(cluster))
      cluster.run(for: Self.oneProbe)
      #expect(!isHolding(cluster) && cluster.target == "a")
    }
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func nobodyWaitsWhileTheLeaderResponds(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    for host in ["b", "c"] { cluster.nodes[host] = .timingOut(handshake: .completed) }
    cluster.delay = { $0.host == "a" ? .zero : .seconds(2) }
    for _ in 0..<200 {
      cluster.run(for: .milliseconds(50))
      try #require(!isHolding(cluster) && cluster.target == "a")
    }
  }
}
