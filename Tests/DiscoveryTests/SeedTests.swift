@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("--vault-seed")
struct SeedTests {
  private func cluster(targets: TargetGuard = TargetGuard()) throws -> FakeCluster {
    let cluster = try FakeCluster(["seed"], areSeeds: true, targets: targets)
    cluster.nodes = ["seed": .standby(of: "a"), "a": .active("a")]
    return cluster
  }

  @Test("A standby leads to the active node, and to its successor")
  func follows() throws {
    let cluster = try cluster()
    cluster.run(for: .milliseconds(200))
    #expect(cluster.target == "a")
    cluster.nodes = ["seed": .standby(of: "a")]
    cluster.run()
    #expect(cluster.target == nil)
    cluster.nodes = ["seed": .standby(of: "b"), "b": .active("b")]
    cluster.run(for: .milliseconds(60))
    #expect(cluster.target == "b")
  }

  @Test("A named leader is the target only after its own 200", arguments: [429, 503, 404])
  func hint(status: Int) throws {
    let cluster = try cluster()
    cluster.nodes["a"]?.status = status
    cluster.run()
    #expect(cluster.targets.isEmpty)
    cluster.nodes["a"]?.status = 200
    cluster.run()
    #expect(cluster.target == "a")
  }

  @Test("A seed that returns 200 is no target: it may be a load balancer")
  func balancerAsSeed() throws {
    let cluster = try cluster()
    cluster.nodes["seed"] = .active("a")
    cluster.run()
    #expect(cluster.targets == ["a"])
  }

  @Test(
    "Only an http seed leads to http, and only if clients may be sent there",
    arguments: [("https", false, false), ("http", true, false), ("http", false, true)])
  func downgrade(scheme: String, requiresHTTPS: Bool, isFollowed: Bool) throws {
    let cluster = try FakeCluster(
      ["seed"], areSeeds: true, scheme: scheme, requiresHTTPS: requiresHTTPS)
    let url = "http://a:8200"
    cluster.nodes = ["seed": .init(status: 429, leader: url), "a": .init(status: 200, leader: url)]
    cluster.run()
    #expect((cluster.target == "a") == isFollowed)
    #expect(cluster.requests.contains { $0.host == "a" } == isFollowed)
    #expect(cluster.logged("never leads to http").isEmpty == isFollowed)
  }

  @Test(
    "A leader outside --allow-target, or at our own address, is not even probed",
    arguments: [true, false])
  func forbidden(isOurs: Bool) throws {
    let listener = try #require(SocketAddress(numeric: "192.0.2.7", port: 8200))
    let cluster = try cluster(
      targets: isOurs
        ? TargetGuard(listeners: [listener]) : TargetGuard(allowed: [TargetPattern("vault-*")]))
    cluster.fixture.names["a"] = ["192.0.2.7"]
    cluster.run()
    #expect(cluster.targets.isEmpty)
    #expect(!cluster.requests.contains { $0.host == "a" })
    let reason = isOurs ? "own listener" : "--allow-target"
    #expect(cluster.logged("target_refused").map { $0.contains(reason) } == [true])
  }

  @Test("--allow-target does not apply to a seed")
  func seedOutside() throws {
    let cluster = try cluster(targets: TargetGuard(allowed: [TargetPattern("a")]))
    cluster.run()
    #expect(cluster.target == "a")
    #expect(cluster.logged("target_refused").isEmpty)
  }

  @Test("A clone keeps its clients if its first leader fails at once")
  func restoredClone() throws {
    let cluster = try cluster()
    cluster.run()
    cluster.nodes.merge(["seed": .standby(of: "b"), "b": .active("b")]) { $1 }
    cluster.run(for: .milliseconds(1500))
    #expect(cluster.target == "b")
    cluster.nodes["b"] = nil
    cluster.run(for: .seconds(10))
    #expect(cluster.target == nil)
  }

  @Test(
    "A standby that lags does not bring a clone's source back",
    arguments: [false, true])
  func laggingStandby(restarts: Bool) throws {
    let seeds = ["a", "b", "c"]
    var cluster = try FakeCluster(seeds, areSeeds: true)
    cluster.nodes["source"] = .active("source")
    for host in seeds { cluster.nodes[host] = .standby(of: "source") }
    cluster.run()
    // "c" has not heard of the clone's first election.
    cluster.nodes.merge(["a": .active("a"), "b": .standby(of: "a")]) { $1 }
    cluster.run()
    #expect(cluster.target == "a")
    if restarts {
      let before = cluster
      cluster = try FakeCluster(seeds, areSeeds: true, saved: before.fixture.machine.savedState)
      cluster.nodes = before.nodes
    }

    cluster.nodes["a"] = nil
    cluster.run(for: .seconds(10))
    #expect(cluster.target == nil)
    cluster.nodes["b"] = .active("b")
    cluster.run()
    #expect(cluster.target == "b")
  }

  @Test(
    "An outvoted leader gets its clients back when the seeds name it again",
    arguments: [["seed"], ["seed", "second"]])
  func readmission(seeds: [String]) throws {
    let cluster = try FakeCluster(seeds, areSeeds: true)
    cluster.nodes = ["a": .active("a"), "clone": .active("clone")]
    for leader in ["a", "clone", "a"] {
      for host in seeds { cluster.nodes[host] = .standby(of: leader) }
      cluster.run()
      #expect(cluster.target == leader)
    }
  }

  @Test("Once no seed serves, the past leaders can readmit an outvoted one")
  func readmissionWithoutSeeds() throws {
    let cluster = try cluster()
    cluster.run()
    cluster.nodes.merge(["seed": .standby(of: "b"), "b": .active("b")]) { $1 }
    cluster.run()
    #expect(cluster.fixture.machine.savedState.disowned == ["https://a:8200"])
    cluster.nodes = ["a": .active("a"), "b": .standby(of: "a")]
    cluster.run()
    #expect(cluster.target == "a")
  }

  @Test("Past leaders are seeds, so the original one can be replaced")
  func replacement() throws {
    let cluster = try cluster()
    cluster.run()
    for (old, new) in [("a", "b"), ("b", "c"), ("c", "d")] {
      cluster.nodes = [old: .standby(of: new), new: .active(new)]
      cluster.run(for: .milliseconds(500))
      #expect(cluster.target == new)
    }
  }

  @Test func aPastLeaderNamesTheSuccessorOnceTheSeedIsGone() throws {
    let cluster = try cluster()
    cluster.run()
    cluster.nodes = ["a": .standby(of: "b"), "b": .active("b")]
    cluster.run(for: .seconds(15))
    try #require(cluster.target == "b")
    cluster.nodes = ["a": .standby(of: "c"), "c": .active("c")]
    cluster.run()
    #expect(cluster.target == "c")
  }

  @Test("Past leaders are bounded, and forgotten after ten minutes without a response")
  func memory() throws {
    let cluster = try cluster()
    for number in 0..<20 {
      cluster.nodes = ["seed": .standby(of: "n\(number)"), "n\(number)": .active("n\(number)")]
      cluster.run(for: .milliseconds(400))
    }
    let machine = cluster.fixture.machine
    #expect(
      Set(machine.probedHosts) == Set((20 - SeedSource.leadersMax..<20).map { "n\($0)" } + ["seed"])
    )
    cluster.nodes["n7"] = .sealed
    for _ in 0..<6 {
      #expect(machine.probedHosts.contains("n18"))
      cluster.fixture.clock.advance(by: SeedSource.memory / 6)
      cluster.run(for: .milliseconds(100))
    }
    #expect(Set(machine.probedHosts) == ["seed", "n7", "n19"])
    #expect(cluster.target == "n19")
  }

  @Test(
    "A past leader's address that another cluster has taken gets no clients",
    arguments: [true, false])
  func takenOver(hasSuccessor: Bool) throws {
    let cluster = try cluster()
    cluster.run()
    if hasSuccessor {
      cluster.nodes = ["seed": .standby(of: "b"), "b": .active("b")]
      cluster.run()
    }
    cluster.nodes = ["seed": .standby(of: nil), "a": .active("a", cluster: "stray")]
    cluster.run()
    #expect(cluster.target == nil)
    // Not even when nothing else is left.
    cluster.nodes["seed"] = nil
    cluster.run(for: .seconds(35))
    #expect(cluster.target == nil)
  }

  @Test(
    "An unusable leader address is explained in the log and in health",
    arguments: [
      (200, "", "redact_addresses off"), (429, "", "redact_addresses is on"),
      (429, "https://seed:8200", "until its lock expires"), (429, "a:8200", "no usable URL"),
      (429, "https://balancer:8200", "several addresses"),
    ])
  func unusable(status: Int, leader: String, reason: String) throws {
    let cluster = try cluster()
    cluster.fixture.names["balancer"] = ["192.0.2.8", "192.0.2.9"]
    cluster.nodes = [
      "seed": .init(status: status, leader: leader), "balancer": .active("balancer"),
    ]
    cluster.run()
    #expect(cluster.targets.isEmpty)
    #expect(cluster.fixture.status.lastError?.contains(reason) == true)
    #expect(cluster.logged(reason).contains { $0.hasPrefix("warning") })
  }

  @Test(
    "A malformed leader address is neither probed nor logged",
    arguments: [
      "ftp://a:8200", "https://user:secret@a:8200", "https://", #"https://a:8200\r\nX: secret"#,
      "https://a:99999", String(repeating: "x", count: 5000),
    ])
  func malformed(leader: String) throws {
    let cluster = try cluster()
    cluster.nodes["seed"]?.leader = leader
    cluster.run(for: .seconds(1))
    #expect(cluster.requests.allSatisfy { $0.host == "seed" })
    #expect(cluster.logged("secret").isEmpty)
    cluster.nodes["seed"] = .standby(of: "a")
    cluster.run(for: .seconds(1))
    #expect(cluster.target == "a")
  }

  @Test("A path in the leader address is not part of the target", arguments: ["/", "/vault/v1"])
  func path(path: String) throws {
    let cluster = try cluster()
    for host in ["seed", "a"] { cluster.nodes[host]?.leader += path }
    cluster.run(for: .seconds(1))
    #expect(cluster.fixture.node == "https://a:8200")
  }

  @Test("A seed's outdated leader address does not keep a sealed node")
  func outdated() throws {
    let cluster = try cluster()
    cluster.run(for: .seconds(1))
    cluster.nodes["a"] = .sealed
    cluster.run(for: .seconds(1))
    #expect(cluster.targets == ["a"])
    #expect(cluster.target == nil)
  }

  @Test("A seed that becomes the target beside the old leader is probed at the target's pace")
  func paceOfANewTarget() throws {
    let cluster = try FakeCluster(["a", "b"], areSeeds: true)
    cluster.nodes = ["a": .active("a"), "b": .standby(of: "a")]
    cluster.run(for: .seconds(25))
    // The old leader has not heard of the election.
    cluster.nodes["b"] = .active("b")
    for (host, hour) in ["a": 10, "b": 11] {
      let body = """
        {"ha_enabled":true,"is_self":true,"leader_address":"https://\(host):8200",
         "active_time":"2026-11-21T\(hour):00:00Z"}
        """
      let response = OutboundResponse(status: 200, body: Array(body.utf8))
      cluster.nodes[host]?.override = ("leader", .success(response))
    }
    for _ in 0..<1500 where cluster.target != "b" { cluster.run(for: .milliseconds(10)) }
    try #require(cluster.target == "b")
    cluster.nodes["b"] = nil
    cluster.run(for: .milliseconds(150))
    #expect(cluster.target != "b")
  }

  @Test("--target-template applies to the leader, which is probed at its own address")
  func template() throws {
    let cluster = try FakeCluster(["seed"], areSeeds: true, template: "https://{node}.example.com")
    cluster.nodes = ["seed": .standby(of: "a.internal"), "a.internal": .active("a.internal")]
    cluster.run()
    #expect(cluster.targets == ["a.example.com"])
  }
}
