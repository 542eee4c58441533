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
    let cluster = try FakeCluster(hosts, mode: mode, staleLimit: .seconds(40))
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

  enum Loss: CaseIterable {
    case leaderAlone, standbyDiedEarlier, oneOfFourStandbys, steppedDownFirst, crashed,
      anotherClusterFirst
  }

  @Test(arguments: FakeCluster.Mode.allCases, Loss.allCases)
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
