import Redirect
import Sys
import TestSupport
import Testing

@testable import Discovery

/// The leader `a` is healthy, but in maintenance, dropped by Consul, or beyond a partition.
struct LostTargetTests {
  private static let hosts = ["a", "b", "c"]
  private static let maintenance = "_node_maintenance"

  private func site(_ mode: FakeCluster.Mode = .consul, hosts: [String] = hosts) throws
    -> FakeCluster
  {
    let cluster = try FakeCluster(
      hosts, mode: mode, staleLimit: .seconds(40), requiredTags: ["ours"])
    cluster.elect("a", among: hosts)
    cluster.run()
    try #require(cluster.target == "a")
    return cluster
  }

  // MARK: Maintenance

  @Test(arguments: [maintenance, "_service_maintenance:vault:a"])
  func theTargetKeepsItsClientsInMaintenance(check: String) throws {
    let cluster = try site()
    cluster.criticalChecks["a"] = check
    cluster.run(for: .seconds(45))
    #expect(cluster.target == "a" && cluster.gaps == 0)
    #expect(cluster.fixture.status.warnings == [.activeNodeInMaintenance])
    #expect(cluster.logged("warning active_node_in_maintenance").count == 1)
    cluster.criticalChecks = [:]
    cluster.run()
    #expect(cluster.gaps == 0 && cluster.fixture.status.warnings == [])
  }

  @Test func theTargetInMaintenanceOutlastsARestartAndAMissedProbe() throws {
    let old = try site()
    old.criticalChecks["a"] = Self.maintenance
    old.run()
    var saved = old.fixture.machine.savedState
    saved.target?.confirmed = ManualClock().now.epochSeconds
    let cluster = try FakeCluster(Self.hosts, mode: .consul, saved: saved)
    cluster.nodes = old.nodes
    cluster.criticalChecks = old.criticalChecks
    cluster.run()
    #expect(cluster.target == "a")
    cluster.lose(["a"])
    cluster.run()
    #expect(cluster.target == nil)
    cluster.nodes = old.nodes
    cluster.run()
    #expect(cluster.target == "a")
  }

  @Test(arguments: [false, true])
  func maintenanceDoesNotEndALostTarget(isDeregisteredLater: Bool) throws {
    let cluster = try site()
    let healthy = cluster.nodes
    cluster.lose(["a"])
    cluster.run(for: .seconds(6))
    try #require(cluster.target == nil)
    cluster.criticalChecks["a"] = Self.maintenance
    cluster.run()
    if isDeregisteredLater { cluster.registered = ["b", "c"] }
    cluster.run()
    cluster.nodes = healthy
    cluster.run()
    #expect(cluster.target == "a")
  }

  @Test func theTargetInMaintenanceKeepsItsClientsOnceDeregistered() throws {
    let cluster = try site()
    cluster.criticalChecks["a"] = Self.maintenance
    cluster.run()
    cluster.registered = ["b", "c"]
    cluster.run(for: .seconds(10))
    #expect(cluster.target == "a" && cluster.gaps == 0)
  }

  /// It has the later `active_time`, and a standby's vote.
  @Test func theTargetInMaintenanceYieldsToAnyListedActiveNode() throws {
    let cluster = try site()
    cluster.criticalChecks["a"] = Self.maintenance
    cluster.run()
    cluster.nodes["b"] = .active("b")
    cluster.nodes["b"]?.activeSince = 1
    cluster.run()
    #expect(cluster.target == "b")
    cluster.nodes["b"] = nil
    cluster.run()
    #expect(cluster.target == nil)
  }

  @Test func anyOtherNodeInMaintenanceStaysExcluded() throws {
    let cluster = try site()
    cluster.criticalChecks["b"] = Self.maintenance
    cluster.run()
    cluster.elect("b", among: Self.hosts)
    cluster.run()
    #expect(cluster.targets == ["a"] && cluster.target == nil)
  }

  @Test func withoutProbesMaintenanceEndsTheTarget() throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(consulResponse(entry("a")))
    let checks = #"[{"CheckID":"\#(Self.maintenance)","Status":"critical"}]"#
    try fixture.consul(consulResponse(entry("a", checks: checks)))
    #expect(fixture.node == nil)
  }

  // MARK: Dropped by Consul

  @Test(arguments: [(5, "a"), (45, nil)] as [(Int, String?)])
  func aDroppedLeaderIsProbedUntilTheStaleLimit(silentSeconds: Int, target: String?) throws {
    let cluster = try site()
    let healthy = cluster.nodes
    cluster.registered = ["b", "c"]
    cluster.run(for: .seconds(7))
    cluster.lose(["a"])
    cluster.run(for: .seconds(silentSeconds))
    #expect(cluster.target == nil)
    cluster.nodes = healthy
    cluster.registered = ["b", "c"]
    cluster.run()
    #expect(cluster.target == target)
  }

  @Test func aDroppedLeaderIsForgottenOnceAnotherNodeIsTheTarget() throws {
    let cluster = try site()
    cluster.stop(["a"])
    cluster.run()
    cluster.elect("b", among: ["b", "c"])
    cluster.run()
    cluster.nodes["b"] = nil
    cluster.nodes["a"] = .active("a")
    cluster.run()
    #expect(cluster.target == nil)
  }

  @Test(arguments: [false, true])
  func aLeaderWithoutARequiredTagGetsNoClientOnceDeregistered(isInMaintenance: Bool) throws {
    let cluster = try site()
    if isInMaintenance { cluster.criticalChecks["a"] = Self.maintenance }
    cluster.untagged = ["a"]
    cluster.run()
    try #require(cluster.target == nil)
    cluster.registered = ["b", "c"]
    cluster.run(for: .seconds(10))
    #expect(cluster.target == nil)
    cluster.untagged = []
    cluster.criticalChecks = [:]
    cluster.registered = Self.hosts
    cluster.run()
    #expect(cluster.target == "a")
  }

  // MARK: Beyond a partition

  /// This redirector runs on the host of `c`.
  private func partitioned(_ mode: FakeCluster.Mode = .consul) throws -> FakeCluster {
    let cluster = try site(mode)
    cluster.lose(["a", "b"])
    cluster.run(for: .seconds(6))
    return cluster
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func theLastTargetIsTheFallbackUntilTheStaleLimit(mode: FakeCluster.Mode) throws {
    let cluster = try partitioned(mode)
    #expect(cluster.target == nil && cluster.fallback == "a")
    cluster.nodes["c"]?.status = 474
    cluster.run(for: .seconds(30))
    #expect(cluster.target == nil && cluster.fallback == "a")
    cluster.run(for: .seconds(10))
    #expect(cluster.fallback == nil)
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func anyTargetEndsTheFallback(mode: FakeCluster.Mode) throws {
    let cluster = try partitioned(mode)
    cluster.elect("c", among: ["c"], notifiesConsul: false)
    cluster.run(for: .milliseconds(200))
    #expect(cluster.target == "c" && cluster.fixture.cell.load().fallback == nil)
  }

  @Test func aCriticalCheckEndsTheFallback() throws {
    let cluster = try partitioned()
    cluster.criticalChecks["a"] = "serfHealth"
    cluster.run(for: .milliseconds(100))
    #expect(cluster.fallback == nil)
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func eachFallbackIsLoggedOnceWithItsNode(mode: FakeCluster.Mode) throws {
    let cluster = try partitioned(mode)
    cluster.run(for: .seconds(10))
    let lines = cluster.logged("warning fallback_started")
    #expect(lines.count == 1)
    let name = mode == .consul ? "a" : "https://a:8200"
    #expect(lines.allSatisfy { $0.contains("node=\(name)") && $0.contains("address=a:8200") })
    cluster.elect("a", among: Self.hosts)
    cluster.run(for: .seconds(6))
    try #require(cluster.target == "a")
    cluster.lose(["a", "b"])
    cluster.run(for: .seconds(6))
    #expect(cluster.logged("warning fallback_started").count == 2)
  }

  /// `b` responds to no probe while it takes over. Its first miss may be on a pooled connection.
  @Test(arguments: FakeCluster.Mode.allCases, [0, 1])
  func aDeadLeaderIsNoFallbackWhileItsSuccessorCompletesHandshakes(
    mode: FakeCluster.Mode, pooledConnections: Int
  ) throws {
    let cluster = try site(mode)
    cluster.lose(["a"])
    cluster.nodes["b"] = .timingOut(handshake: .completed)
    cluster.deadConnections["b"] = pooledConnections
    var fallbacks: Set<String?> = []
    for _ in 0..<200 {
      cluster.run(for: .milliseconds(100))
      fallbacks.insert(cluster.fallback)
    }
    #expect(cluster.target == nil && fallbacks == [nil])
    #expect(cluster.logged("fallback_started").isEmpty)
  }

  /// A standby that has responded after the leader's last response may still be lost with it.
  @Test(arguments: FakeCluster.Mode.allCases, [("a", 1, "b"), ("a", 8, "b"), ("b", 1, "a")])
  func aPartitionInTwoStepsHasAFallback(
    mode: FakeCluster.Mode, steps: (first: String, seconds: Int, second: String)
  ) throws {
    let cluster = try site(mode)
    cluster.lose([steps.first])
    cluster.run(for: .seconds(steps.seconds))
    cluster.lose([steps.second])
    cluster.deadConnections[steps.second] = 1
    cluster.run(for: .seconds(8))
    #expect(cluster.target == nil && cluster.fallback == "a")
  }

  enum Loss: CaseIterable {
    case leaderAlone, standbyDiedEarlier, oneOfFourStandbys, steppedDownFirst, crashed,
      anotherClusterFirst
  }

  @Test(arguments: Seeds.sample(FakeCluster.Mode.allCases), Loss.allCases)
  func anyOtherLossHasNoFallback(mode: FakeCluster.Mode, loss: Loss) throws {
    let cluster = try site(
      mode, hosts: Self.hosts + (loss == .oneOfFourStandbys ? ["d", "e"] : []))
    switch loss {
    case .leaderAlone, .oneOfFourStandbys: break
    case .crashed: cluster.nodes["a"] = nil
    case .standbyDiedEarlier: cluster.lose(["b"])
    case .steppedDownFirst: cluster.elect(nil, among: Self.hosts)
    case .anotherClusterFirst: cluster.nodes["a"]?.cluster = "another"
    }
    cluster.run(for: .seconds(6))
    cluster.lose(loss == .leaderAlone ? ["a"] : ["a", "b"])
    cluster.run(for: .seconds(6))
    #expect(cluster.target == nil && cluster.fallback == nil)
  }
}

extension FakeCluster {
  /// As the workers see it.
  fileprivate var fallback: String? {
    guard case .missing(_, let fallback) = fixture.cell.destination.load() else { return nil }
    return fallback?.target.host
  }
}
