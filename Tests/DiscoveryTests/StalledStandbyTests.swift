@testable import Discovery
import Redirect
import Testing

/// Every node misses its probes, but some complete TLS handshakes. `a` is the leader.
struct StalledStandbyTests {
  private typealias Handshakes = [String: OutboundFailure.Handshake]

  private static let modes: [FakeCluster.Mode] = [.direct, .consul]
  private static let powerLoss: Handshakes = ["a": .missing, "b": .completed, "c": .completed]
  private static let cutOff: [String: Handshakes] = [
    "no path": ["a": .missing, "b": .missing, "c": .missing],
    "a standby on this host": ["a": .missing, "b": .completed, "c": .missing],
    "all connect and hang": ["a": .completed, "b": .completed, "c": .completed],
    "more dead connections": ["a": .notNeeded, "b": .notNeeded, "c": .notNeeded],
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

  /// Runs until each node has missed a probe, on the connection that it had.
  private func missOnce(_ cluster: FakeCluster, then handshakes: Handshakes = [:]) throws {
    cluster.nodes = cluster.nodes.mapValues { _ in .timingOut(handshake: .notNeeded) }
    cluster.delay = { _ in .seconds(2) }
    func haveAllMissed() -> Bool {
      cluster.fixture.machine.inventory.prober?.nodes.allSatisfy(\.result.isFailure) == true
    }
    for _ in 0..<300 where !haveAllMissed() { cluster.run(for: .milliseconds(10)) }
    try #require(haveAllMissed())
    for (host, handshake) in handshakes { cluster.nodes[host] = .timingOut(handshake: handshake) }
  }

  private func isHolding(_ cluster: FakeCluster) -> Bool {
    cluster.fixture.cell.destination.load().isSuspect
  }

  @Test(arguments: modes)
  func clientsWaitForTheSuccessorOfADeadLeader(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    try missOnce(cluster, then: Self.powerLoss)
    for _ in 0..<300 {
      try #require(isHolding(cluster))
      cluster.run(for: .milliseconds(50))
    }
    cluster.nodes["b"] = .active("b")
    cluster.run()
    #expect(cluster.target == "b")
  }

  /// The leader may be healthy, and only beyond a partition.
  @Test(arguments: modes)
  func handshakesNeitherExtendTheHoldNorDropTheTarget(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    try missOnce(cluster, then: Self.powerLoss)
    cluster.run(for: .seconds(25))
    #expect(isHolding(cluster))
    cluster.run(for: .seconds(1))
    #expect(!isHolding(cluster))
    #expect(cluster.target == "a")
  }

  @Test(arguments: modes, cutOff.keys.sorted())
  func otherwiseTheHoldEndsWithTheNextProbe(mode: FakeCluster.Mode, cause: String) throws {
    let cluster = try cluster(mode)
    try missOnce(cluster, then: try #require(Self.cutOff[cause]))
    #expect(isHolding(cluster))
    cluster.run(for: Self.oneProbe)
    for _ in 0..<20 {
      #expect(!isHolding(cluster) && cluster.target == "a")
      cluster.run(for: .milliseconds(500))
    }
  }

  @Test func seedsAndALoneStandbyAreNoEvidence() throws {
    let oneNode = ["b": ["10.0.0.2"], "c": ["10.0.0.2"]]
    let clusters = [
      try cluster(.seed), try cluster(.direct, hosts: ["a", "b"]),
      try cluster(.direct, names: oneNode),
    ]
    for cluster in clusters {
      try missOnce(cluster, then: Self.powerLoss)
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
