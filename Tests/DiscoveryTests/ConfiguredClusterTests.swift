@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Only configured addresses introduce a cluster")
struct ConfiguredClusterTests {
  /// The seed is a load balancer that shows only the active node. `a` has led, and `b` leads.
  private func production() throws -> FakeCluster {
    let cluster = try FakeCluster(["seed"], areSeeds: true)
    cluster.nodes = ["seed": .active("a"), "a": .active("a")]
    cluster.run()
    cluster.nodes = ["seed": .active("b"), "a": .standby(of: "b"), "b": .active("b")]
    cluster.run()
    try #require(cluster.target == "b")
    return cluster
  }

  private func restarted(_ old: FakeCluster) throws -> FakeCluster {
    let cluster = try FakeCluster(["seed"], areSeeds: true, saved: old.fixture.machine.savedState)
    cluster.nodes = old.nodes
    return cluster
  }

  private func moveSeed(of cluster: FakeCluster, to host: String, id: String) {
    cluster.nodes["seed"] = .active(host, cluster: id)
    cluster.nodes[host] = .active(host, cluster: id)
  }

  @Test(
    "Staging at a past leader's address gets no clients in an election", arguments: [false, true])
  func reusedAddress(restarts: Bool) throws {
    var cluster = try production()
    cluster.nodes["a"] = .standby(of: "x", cluster: "staging")
    cluster.nodes["x"] = .active("x", cluster: "staging")
    cluster.run()
    cluster.nodes["seed"] = nil
    cluster.nodes["b"] = nil
    if restarts { cluster = try restarted(cluster) }
    cluster.run(for: .seconds(35))
    #expect(cluster.fixture.status.lastError?.contains("--cluster-id") == true)
    moveSeed(of: cluster, to: "c", id: "ours")
    cluster.run()
    #expect(cluster.target == "c")
    #expect(!cluster.targets.contains("x"))
  }

  /// As in `snapshot restore -force`, while only past leaders lead to the cluster.
  @Test func aRunningTargetIsFollowedToItsNewIDWithoutASeed() throws {
    let cluster = try production()
    cluster.nodes["seed"] = nil
    cluster.run()
    for host in ["a", "b"] { cluster.nodes[host]?.cluster = "restored" }
    cluster.run()
    #expect(cluster.target == "b")
    #expect(cluster.logged("cluster_changed").count == 1)
  }

  @Test("The old cluster does not get its clients back in the new one's election")
  func unsealedAfterCutOver() throws {
    let cluster = try production()
    cluster.nodes = ["a": .sealed, "b": .sealed]
    moveSeed(of: cluster, to: "x", id: "green")
    cluster.run(for: .seconds(35))
    #expect(cluster.target == "x")
    cluster.nodes = ["a": .standby(of: "b"), "b": .active("b")]
    cluster.run(for: .seconds(35))
    #expect(cluster.target == nil)
  }

  @Test("A survivor without quorum does not block the switch", arguments: [false, true])
  func survivor(restarts: Bool) throws {
    var cluster = try production()
    cluster.nodes = ["a": .standby(of: nil)]
    cluster.run()
    moveSeed(of: cluster, to: "x", id: "new")
    if restarts { cluster = try restarted(cluster) }
    cluster.run(for: .seconds(35))
    #expect(cluster.target == "x")
  }

  @Test("The seed is followed from blue to green and back, without a gap")
  func blueGreen() throws {
    let cluster = try production()
    let gapsBefore = cluster.logged("to=none").count
    moveSeed(of: cluster, to: "x", id: "green")
    cluster.run(for: .seconds(29))
    #expect(cluster.target == "b")
    cluster.run(for: .seconds(6))
    #expect(cluster.target == "x")
    moveSeed(of: cluster, to: "b", id: "ours")
    cluster.run(for: .seconds(35))
    #expect(cluster.target == "b")
    #expect(cluster.logged("to=none").count == gapsBefore)
  }

  @Test("The warning about the old cluster is not repeated when the new one fails")
  func steadyWarning() throws {
    let cluster = try production()
    moveSeed(of: cluster, to: "x", id: "green")
    cluster.run(for: .seconds(35))
    let warnings = cluster.logged("multiple_clusters").count
    cluster.nodes["seed"] = .sealed
    cluster.nodes["x"] = .sealed
    cluster.run()
    #expect(cluster.logged("multiple_clusters").count == warnings)
  }

  @Test("A working cluster is kept while the new one has no active node")
  func greenWithoutLeader() throws {
    let cluster = try production()
    cluster.nodes["seed"] = .standby(of: nil, cluster: "green")
    cluster.run(for: .seconds(40))
    #expect(cluster.target == "b")
  }

  @Test("Neither time nor a reload lets a known stray replace a serving cluster")
  func knownStray() throws {
    let cluster = try production()
    moveSeed(of: cluster, to: "x", id: "stray")
    cluster.run()
    moveSeed(of: cluster, to: "b", id: "ours")
    cluster.run()
    moveSeed(of: cluster, to: "x", id: "stray")
    cluster.run(for: .seconds(35))
    cluster.fixture.machine.reload(now: cluster.fixture.clock.now)
    cluster.run(for: .seconds(35))
    #expect(cluster.targets == ["a", "b"])
  }

  @Test("A disowned node that is alone gets no clients, and the reason names the state file")
  func recoveredNode() throws {
    let cluster = try FakeCluster(["a", "b", "c"])
    cluster.nodes = ["a": .active("a"), "b": .standby(of: "a"), "c": .active("c")]
    cluster.run(for: .seconds(6))
    cluster.nodes = ["c": .active("c")]
    cluster.run()
    #expect(cluster.target == nil)
    #expect(cluster.fixture.status.lastError?.contains("--state-file") == true)
    #expect(cluster.fixture.status.warnings.isEmpty)
  }
}
