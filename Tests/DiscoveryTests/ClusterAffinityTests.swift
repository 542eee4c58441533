@testable import Discovery
import Redirect
import Testing

@Suite("Clients stay with one cluster")
struct ClusterAffinityTests {
  /// Three nodes, and a fourth that was initialized as its own cluster.
  private func cluster(pinned: String? = nil) throws -> FakeCluster {
    let cluster = try FakeCluster(["x", "a", "b", "c"], pinned: pinned)
    cluster.nodes = [
      "a": .active("a"), "b": .standby(of: "a"), "c": .standby(of: "a"),
      "x": .active("x", cluster: "stray"),
    ]
    return cluster
  }

  /// All permutations of the four hosts.
  private static let orders = (0..<4).reduce([[String]()]) { orders, _ in
    orders.flatMap { order in
      ["a", "b", "c", "x"].filter { !order.contains($0) }.map { order + [$0] }
    }
  }

  @Test("At a cold start the largest cluster wins, in any order of responses", arguments: orders)
  func coldStart(order: [String]) throws {
    let cluster = try cluster()
    cluster.run(for: .milliseconds(200), order: order)
    #expect(cluster.targets == ["a"])
    #expect(cluster.fixture.status.warnings == [.otherClusters(["stray"])])
    #expect(cluster.logged("warning multiple_clusters clusters=stray").count == 1)
    cluster.fixture.metrics.update { #expect($0.clusters == 2) }
  }

  @Test(
    "The first choice waits a second for distant nodes, in case the nearest is a clone",
    arguments: [(900, nil), (1050, "x")] as [(Int, String?)])
  func distantNodes(milliseconds: Int, target: String?) throws {
    let cluster = try cluster(pinned: "ours")
    let fixture = cluster.fixture
    let probes = fixture.due()
    let nearest = try #require(probes.first { $0.request.host == "x" })
    let response = FakeCluster.Node.active("x").respond(to: nearest.request.path)
    fixture.machine.handle(response, of: nearest.query, now: fixture.clock.now)
    fixture.clock.advance(by: .milliseconds(milliseconds))
    _ = fixture.due()
    #expect(cluster.target == target)
  }

  @Test("On a tie there is no target, and the reason names --cluster-id")
  func tie() throws {
    let cluster = try cluster()
    cluster.nodes["b"] = .sealed
    cluster.nodes["c"] = nil
    cluster.run()
    #expect(cluster.targets.isEmpty)
    #expect(cluster.logged("no_active_node").last?.contains("--cluster-id") == true)
    cluster.nodes["b"] = .standby(of: "a")
    cluster.run()
    #expect(cluster.targets == ["a"])
  }

  @Test("--cluster-id wins against a majority, and also when its cluster is gone")
  func pinned() throws {
    let cluster = try cluster(pinned: "STRAY")
    cluster.run()
    cluster.nodes["x"] = nil
    cluster.run()
    #expect(cluster.targets == ["x"])
    #expect(cluster.target == nil)
  }

  @Test("One standby keeps the cluster selected through an election", arguments: [429, 473, 474])
  func election(status: Int) throws {
    let cluster = try cluster()
    cluster.run()
    cluster.nodes["a"] = nil
    cluster.nodes["b"]?.status = status
    cluster.nodes["c"] = .standby(of: "x", cluster: "stray")
    cluster.run()
    #expect(cluster.target == nil)
    // The other cluster's active node does not slow the search down.
    cluster.nodes["b"] = .active("b")
    cluster.run(for: .milliseconds(60))
    #expect(cluster.targets == ["a", "b"])
    #expect(cluster.logged("cluster_changed").isEmpty)
  }

  @Test("A node that was unsealed since its last probe keeps the cluster selected")
  func unsealed() throws {
    let cluster = try cluster()
    cluster.nodes["c"] = .sealed
    cluster.run()
    cluster.nodes["b"] = .sealed
    cluster.run(for: .milliseconds(2500))
    cluster.nodes["a"] = .sealed
    cluster.nodes["c"] = .standby(of: nil)
    cluster.run()
    #expect(cluster.targets == ["a"])
  }

  @Test(
    "A replacement or a DR promotion is followed, with a warning", arguments: [nil, 503, 472])
  func replaced(status: Int?) throws {
    let cluster = try FakeCluster(["x", "y", "a", "b", "c"])
    cluster.nodes = try self.cluster().nodes
    cluster.nodes["y"] = .standby(of: "x", cluster: "stray")
    cluster.run()
    let old = cluster.nodes
    for host in ["a", "b", "c"] { cluster.nodes[host] = status.map { .init(status: $0) } }
    cluster.run()
    #expect(cluster.target == "x")
    #expect(cluster.logged("warning cluster_changed from=ours").count == 1)
    // The old cluster's return changes nothing, although it is larger.
    cluster.nodes = old
    cluster.run()
    #expect(cluster.target == "x")
  }

  @Test("A listed node that served beside the cluster never replaces it")
  func stray() throws {
    let cluster = try cluster()
    cluster.run()
    for host in ["a", "b", "c"] { cluster.nodes[host] = .sealed }
    cluster.run(for: .seconds(35))
    #expect(cluster.targets == ["a"])
    #expect(cluster.target == nil)
    #expect(cluster.fixture.status.lastError?.contains("--cluster-id") == true)
  }

  @Test(
    "A new lone node is followed at once at an old address, and elsewhere after 30 s",
    arguments: ["b", "x"])
  func loneNode(host: String) throws {
    let cluster = try cluster()
    cluster.nodes["x"] = nil
    cluster.run()
    cluster.nodes = [host: .active(host, cluster: "new")]
    cluster.run(for: .seconds(29))
    #expect(cluster.target == (host == "b" ? "b" : nil))
    cluster.run(for: .seconds(2))
    #expect(cluster.target == host)
  }

  @Test("DR secondaries do not outvote the primary, and are no second cluster")
  func secondaries() throws {
    let cluster = try cluster()
    for host in ["a", "b", "c"] { cluster.nodes[host]?.status = 472 }
    cluster.run()
    #expect(cluster.target == "x")
    #expect(cluster.fixture.status.warnings.isEmpty)
  }
}
