@testable import Discovery
import Redirect
import Testing

@Suite("Clients stay with one cluster")
struct ClusterAffinityTests {
  private static let modes = FakeCluster.Mode.allCases

  /// Three nodes, and a fourth that was initialized as its own cluster.
  private func cluster(_ mode: FakeCluster.Mode = .direct, pinned: String? = nil) throws
    -> FakeCluster
  {
    let cluster = try FakeCluster(["x", "a", "b", "c"], mode: mode, pinned: pinned)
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

  @Test("On a tie there is no target, and the reason names --cluster-id", arguments: modes)
  func tie(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    cluster.nodes["b"] = .sealed
    cluster.nodes["c"] = nil
    cluster.run()
    #expect(cluster.targets.isEmpty)
    #expect(cluster.logged("no_active_node").last?.contains("--cluster-id") == true)
    cluster.nodes["b"] = .standby(of: "a")
    cluster.run()
    #expect(cluster.targets == ["a"])
  }

  @Test("A tie stays one while a cluster's old and new leader both seem active", arguments: modes)
  func tieInElection(mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["x", "y", "z", "a", "b", "c"], mode: mode)
    cluster.nodes = try self.cluster().nodes
    for host in ["y", "z"] { cluster.nodes[host] = .standby(of: "x", cluster: "stray") }
    cluster.run()
    cluster.nodes["b"] = .active("b")
    cluster.run()
    #expect(cluster.targets.isEmpty)
  }

  @Test("Three nodes beat a lone stray that has two addresses", arguments: modes)
  func strayWithTwoAddresses(mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["x", "x2", "a", "b", "c"], mode: mode)
    cluster.nodes = try self.cluster().nodes
    cluster.nodes["x2"] = cluster.nodes["x"]
    cluster.run()
    #expect(cluster.targets == ["a"])
  }

  @Test(
    "A blue/green move without a pin ends, although both leaders have two addresses",
    arguments: [false, true], [false, true])
  func blueGreenWithTwoAddresses(areSeeds: Bool, stopsBlue: Bool) throws {
    let cluster = try FakeCluster(["nodes"], areSeeds: areSeeds)
    let blue = (1...4).map { "10.0.1.\($0)" }
    let green = (1...4).map { "10.0.2.\($0)" }
    for (id, hosts) in ["blue": blue, "green": green] {
      for host in hosts.prefix(2) { cluster.nodes[host] = .active(hosts[0], cluster: id) }
      for host in hosts.suffix(2) { cluster.nodes[host] = .standby(of: hosts[0], cluster: id) }
    }
    cluster.fixture.names["nodes"] = blue
    cluster.run()
    #expect(cluster.target == blue[0])
    cluster.fixture.names["nodes"] = green
    for host in blue where stopsBlue { cluster.nodes[host] = nil }
    cluster.slowDown()
    cluster.run(for: .seconds(90))
    #expect(cluster.target == green[0])
  }

  @Test("--cluster-id wins against a majority, and also when its cluster is gone", arguments: modes)
  func pinned(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode, pinned: "STRAY")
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
    "A replacement or a DR promotion is followed, with a warning", arguments: [nil, 503, 472], modes
  )
  func replaced(status: Int?, mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["x", "y", "a", "b", "c"], mode: mode)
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

  @Test("A listed node that served beside the cluster never replaces it", arguments: modes)
  func stray(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    cluster.run()
    for host in ["a", "b", "c"] { cluster.nodes[host] = .sealed }
    cluster.run(for: .seconds(35))
    #expect(cluster.targets == ["a"])
    #expect(cluster.target == nil)
    #expect(cluster.fixture.status.lastError?.contains("--cluster-id") == true)
  }

  @Test(
    "One node never replaces a cluster of several, not even at its address", arguments: ["b", "x"],
    modes)
  func loneNode(host: String, mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    cluster.nodes["x"] = nil
    cluster.run()
    let ours = cluster.nodes
    cluster.nodes = ["a": .sealed, "b": .sealed, "c": .sealed]
    cluster.nodes[host] = .active(host, cluster: "new")
    cluster.slowDown()
    cluster.run(for: .seconds(45))
    #expect(cluster.target == nil)
    #expect(cluster.fixture.status.lastError?.contains("--cluster-id") == true)
    cluster.nodes.merge(ours.filter { $0.key != host }) { $1 }
    cluster.run()
    #expect(cluster.targets == ["a"] && cluster.target == "a")
  }

  @Test("One node is no successor of a cluster of several that still serves")
  func loneSuccessor() throws {
    let cluster = try FakeCluster(["nodes"])
    let old = ["10.0.1.1", "10.0.1.2"]
    cluster.elect(old[0], among: old)
    cluster.nodes["10.0.2.1"] = .active("10.0.2.1", cluster: "new")
    cluster.fixture.names["nodes"] = old
    cluster.run()
    cluster.fixture.names["nodes"] = ["10.0.2.1"]
    cluster.slowDown()
    cluster.run(for: .seconds(90))
    #expect(cluster.targets == [old[0]])
  }

  @Test("A lone node that only a seed leads to is followed after 30 s")
  func loneNodeBehindASeed() throws {
    let cluster = try FakeCluster(["balancer"], areSeeds: true)
    cluster.nodes = ["balancer": .standby(of: "a"), "a": .active("a")]
    cluster.run()
    cluster.nodes = ["balancer": .active("x", cluster: "new"), "x": .active("x", cluster: "new")]
    cluster.run(for: .seconds(29))
    #expect(cluster.target == nil)
    cluster.run(for: .seconds(4))
    #expect(cluster.target == "x")
  }

  @Test("A dev server whose seed is another name of it is followed at once after its restart")
  func devServerUnderTwoNames() throws {
    let cluster = try FakeCluster(["dev"], areSeeds: true)
    cluster.fixture.names["dev"] = ["10.0.0.1"]
    for id in ["first", "second", "third"] {
      cluster.nodes = [:]
      cluster.run()
      cluster.nodes = ["10.0.0.1": .active("10.0.0.1", cluster: id)]
      cluster.run()
      #expect(cluster.target == "10.0.0.1")
    }
    let saved = String(decoding: cluster.fixture.machine.savedState.json, as: UTF8.self)
    #expect(saved.contains(#""single":true"#))
  }

  @Test(
    "A missed probe under one of its two names does not make a dev server several",
    arguments: ["dev", "api"], [false, true])
  func devServerThatMissesAProbe(name: String, areSeeds: Bool) throws {
    let cluster = try FakeCluster(areSeeds ? ["dev"] : ["dev", "api"], areSeeds: areSeeds)
    cluster.fixture.names = ["dev": ["10.0.0.1"], "api": ["10.0.0.1"]]
    cluster.nodes = ["dev": .active("api"), "api": .active("api")]
    cluster.run()
    cluster.deadConnections[name] = 1
    cluster.run(for: .seconds(6))
    #expect(cluster.deadConnections[name] == 0)
    for host in ["dev", "api"] { cluster.nodes[host]?.cluster = "second" }
    cluster.run()
    #expect(cluster.target != nil && cluster.fixture.machine.savedState.cluster?.id == "second")
  }

  @Test("DR secondaries do not outvote the primary, and are no second cluster", arguments: modes)
  func secondaries(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    for host in ["a", "b", "c"] { cluster.nodes[host]?.status = 472 }
    cluster.run()
    #expect(cluster.target == "x")
    #expect(cluster.fixture.status.warnings.isEmpty)
  }

  @Test("A cold start counts unsealed nodes, and waits for those that are slow", arguments: modes)
  func sealedNodes(mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["x", "y", "z", "a", "b"], mode: mode)
    cluster.nodes = try self.cluster().nodes.merging(["y": .sealed, "z": .sealed]) { $1 }
    cluster.delay = { ["a", "b"].contains($0.host) ? .milliseconds(300) : .zero }
    cluster.run()
    #expect(cluster.targets == ["a"])
  }

  @Test("A cold start during an election waits for it", arguments: modes)
  func coldStartInElection(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    for host in ["a", "b", "c"] { cluster.nodes[host] = .standby(of: nil) }
    cluster.run(for: .seconds(2))
    cluster.nodes["a"] = .active("a")
    cluster.run(for: .seconds(1))
    #expect(cluster.targets == ["a"])
  }

  @Test("A larger cluster that comes later does not take over", arguments: modes)
  func largerCluster(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    let nodes = cluster.nodes
    for host in ["a", "b", "c"] { cluster.nodes[host] = .sealed }
    cluster.run()
    cluster.nodes = nodes
    cluster.run()
    #expect(cluster.targets == ["x"])
  }

  @Test(
    "A new ID on all nodes, as of a dev server or after a restore, is followed at once",
    arguments: [["a"], ["a", "b", "c"]], modes)
  func newID(hosts: [String], mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(hosts, mode: mode)
    cluster.nodes = try self.cluster().nodes
    cluster.run()
    for host in hosts { cluster.nodes[host]?.cluster = "new" }
    cluster.run()
    #expect(cluster.target == "a")
    #expect(cluster.logged("cluster_changed").count == 1)
  }

  @Test("The target loses its clients when it alone is initialized anew", arguments: modes)
  func reinitialized(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    cluster.run()
    cluster.nodes["a"]?.cluster = "new"
    cluster.run()
    #expect(cluster.targets == ["a"])
    #expect(cluster.target == nil)
  }

  @Test("A clone loses to the leader that most nodes name", arguments: [true, false], modes)
  func clone(isThereAtTheStart: Bool, mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode, pinned: "ours")
    cluster.nodes["x"] = isThereAtTheStart ? .active("x") : .sealed
    cluster.run()
    cluster.nodes["x"] = .active("x")
    cluster.run()
    #expect(cluster.targets == ["a"])
    #expect(!cluster.logged("warning multiple_active_nodes").isEmpty)
  }

  @Test(
    "A node without a cluster ID is eligible unless one is pinned",
    arguments: [nil, "ours"], modes)
  func anonymous(pinned: String?, mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["a", "b"], mode: mode, pinned: pinned)
    cluster.nodes = try self.cluster().nodes
    cluster.run()
    cluster.nodes = ["a": .standby(of: "b"), "b": .active("b")]
    cluster.nodes["b"]?.cluster = nil
    cluster.run()
    #expect(cluster.target == (pinned == nil ? "b" : nil))
  }
}
