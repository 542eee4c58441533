import Redirect
import Sys
import Testing

@testable import Discovery

@Suite("Histories of seeds, names and clusters")
struct HistoryTests {
  private let addresses = ["192.0.2.11", "192.0.2.12", "192.0.2.13"]

  /// The seed is a load balancer that shows only the active node, `a`.
  private func behindBalancer(saved: SavedState = SavedState(options: "")) throws -> FakeCluster {
    let cluster = try FakeCluster(["seed"], areSeeds: true, saved: saved)
    cluster.nodes = ["seed": .active("a"), "a": .active("a")]
    return cluster
  }

  @Test("Green is followed behind the ingress address of a sealed blue")
  func blueAndGreenBehindOneAddress() throws {
    let cluster = try behindBalancer()
    for host in ["seed", "a", "green"] { cluster.fixture.names[host] = [addresses[0]] }
    cluster.run()
    #expect(cluster.target == "a")
    cluster.nodes["a"] = .sealed
    for host in ["seed", "green"] { cluster.nodes[host] = .active("green", cluster: "green") }
    cluster.slowDown()
    cluster.run(for: .seconds(40))
    #expect(cluster.target == "green")
  }

  @Test("Clients wait while a dead leader is all that a load balancer has shown")
  func activeOnlyBalancer() throws {
    let cluster = try behindBalancer()
    cluster.run()
    cluster.nodes = ["seed": .unreachable, "a": .unreachable]
    cluster.run(for: .seconds(1))
    for _ in 0..<17 {
      #expect(cluster.fixture.cell.destination.load().isSuspect)
      cluster.run(for: .seconds(1))
    }
    for host in ["seed", "b"] { cluster.nodes[host] = .active("b") }
    cluster.run()
    #expect(cluster.target == "b")
    #expect(try #require(cluster.fixture.cell.finishFailoverReports().first).gap > .seconds(17))
  }

  @Test("A leader's name is not excluded because two DNS caches disagree")
  func disagreeingCaches() throws {
    let cluster = try FakeCluster(["seed"], areSeeds: true)
    cluster.nodes = ["seed": .standby(of: "a"), addresses[1]: .active("a")]
    cluster.slowDown()
    for _ in 0..<4 {
      for address in addresses.prefix(2) {
        cluster.fixture.names["a"] = [address]
        cluster.run(for: .seconds(11))
      }
      #expect(cluster.target == "a")
    }
  }

  @Test("A name that no longer exists introduces no cluster", arguments: [1, 3])
  func nameIsGone(addressCount: Int) throws {
    let cluster = try FakeCluster(["seed"], areSeeds: true)
    cluster.fixture.names = ["seed": addresses.suffix(addressCount), "a": ["192.0.2.50"]]
    for address in addresses { cluster.nodes[address] = .standby(of: "a") }
    cluster.nodes["a"] = .active("a")
    cluster.run()
    cluster.fixture.names["seed"] = []
    cluster.run(for: .seconds(11))
    cluster.nodes = [
      "a": .active("a"), addresses[2]: .standby(of: "staging", cluster: "staging"),
      "staging": .active("staging", cluster: "staging"),
    ]
    cluster.slowDown()
    cluster.run(for: .seconds(60))
    #expect(cluster.targets == ["a"])
  }

  @Test("A clone stays excluded after a restart")
  func cloneAfterRestart() throws {
    let before = try FakeCluster(["seed"], areSeeds: true)
    before.nodes = ["seed": .standby(of: "clone"), "clone": .active("clone")]
    before.run()
    before.nodes.merge(["seed": .standby(of: "a"), "a": .active("a")]) { $1 }
    before.run(for: .seconds(30))
    #expect(before.target == "a")

    let after = try FakeCluster(["seed"], areSeeds: true, saved: before.fixture.machine.savedState)
    // The seed's vote alone is no majority.
    after.nodes = ["seed": .sealed, "clone": .active("clone")]
    after.run()
    #expect(after.targets == [])
    #expect(after.fixture.machine.savedState.disowned == ["https://clone:8200"])
    let error = try #require(after.fixture.status.lastError)
    #expect(error.contains("clone:8200 may be a clone") && error.hasSuffix("/var/state.json"))
  }

  @Test("The deleted name of a past leader is neither reported nor counted")
  func pastLeadersName() throws {
    let cluster = try behindBalancer()
    cluster.run()
    cluster.nodes = ["seed": .active("b"), "b": .active("b")]
    cluster.run()
    cluster.fixture.names["a"] = []
    cluster.run(for: .seconds(30))
    #expect(cluster.target == "b")
    #expect(cluster.fixture.status.lastError == nil)
    #expect(cluster.logged("dns_failed") == [])
    #expect(cluster.failedLookups == 0)
    cluster.fixture.names["b"] = []
    cluster.run(for: .seconds(30))
    #expect(cluster.logged("dns_failed").count == 1)
    #expect(cluster.failedLookups > 0)
  }

  @Test("Another cluster's leader is forgotten once no seed leads to it")
  func foreignLeader() throws {
    let cluster = try FakeCluster(["seed", "other"], areSeeds: true, pinned: "ours")
    cluster.nodes = ["seed": .standby(of: "a"), "a": .active("a")]
    for host in ["other", "x"] { cluster.nodes[host] = .active("x", cluster: "staging") }
    cluster.run()
    #expect(cluster.fixture.status.warnings == [.otherClusters(["staging"])])
    cluster.nodes["other"] = .standby(of: "a")
    cluster.slowDown()
    cluster.run(for: .seconds(630))
    #expect(cluster.fixture.status.warnings == [])
    #expect(cluster.fixture.machine.savedState.leaders == ["https://a:8200"])
  }

  @Test("A name whose lookup hangs does not delay a majority's first start")
  func hangingName() throws {
    let cluster = try FakeCluster(["a", "b", "c"])
    cluster.fixture.hangingNames = ["c"]
    cluster.nodes = ["a": .active("a"), "b": .standby(of: "a")]
    cluster.run(for: .milliseconds(100))
    #expect(cluster.target == "a")
  }
}

@Suite("How often the active node is probed")
struct ProbePaceTests {
  private func cluster() throws -> FakeCluster {
    let cluster = try FakeCluster(["a", "b"])
    cluster.nodes = ["a": .active("a"), "b": .standby(of: "a")]
    return cluster
  }

  /// Over ten seconds, after three to adapt.
  private func probesPerSecond(of host: String, in cluster: FakeCluster) -> Int {
    cluster.run()
    cluster.run(for: .seconds(10))
    return (cluster.requests.count { $0.host == host } + 5) / 10
  }

  @Test(arguments: [(0, 10), (5, 10), (25, 25), (50, 50), (5000, 50)])
  func asOftenAsClientsArrive(clientsPerSecond: Int, probes: Int) throws {
    let cluster = try cluster()
    cluster.clientsPerSecond = clientsPerSecond
    #expect(probesPerSecond(of: "a", in: cluster) == probes)
    #expect(probesPerSecond(of: "b", in: cluster) == 1)
    cluster.clientsPerSecond = 0
    #expect(probesPerSecond(of: "a", in: cluster) == 10)
  }

  @Test func aRateLimitEndsTheExtraProbesUntilAReload() throws {
    let cluster = try cluster()
    cluster.clientsPerSecond = 100
    let body = Array(#"{"errors":["request path \"sys/health\": rate limit quota exceeded"]}"#.utf8)
    cluster.nodes["a"]?.override = ("health", .success(OutboundResponse(status: 429, body: body)))
    cluster.run()
    cluster.nodes["a"] = .active("a")
    cluster.fixture.clock.advance(by: .seconds(61))
    #expect(probesPerSecond(of: "a", in: cluster) == 10)
    cluster.fixture.machine.reload(now: cluster.fixture.clock.now)
    #expect(probesPerSecond(of: "a", in: cluster) == 50)
  }

  @Test func aSlowLeaderStartsNoSearch() throws {
    let cluster = try cluster()
    var delays = [300, 1500, 700, 400, 1200, 900]
    cluster.delay = { request in
      guard request.host == "a" else { return .zero }
      delays.append(delays.removeFirst())
      return .milliseconds(delays[0])
    }
    cluster.run(for: .seconds(10))
    #expect(probesPerSecond(of: "b", in: cluster) == 1)
    #expect(cluster.target == "a")
  }

  @Test func aSeedThatAlternatesStartsNoSearch() throws {
    let cluster = try FakeCluster(["seed"], areSeeds: true)
    cluster.nodes = ["seed": .active("a"), "a": .active("a")]
    cluster.delay = { [unowned cluster] request in
      if request.host == "seed", request.path.hasSuffix("health") {
        let isActive = cluster.nodes["seed"]?.status == 200
        cluster.nodes["seed"] = isActive ? .standby(of: "a") : .active("a")
      }
      return .zero
    }
    // A probe and a leader query.
    #expect(probesPerSecond(of: "seed", in: cluster) == 2)
  }
}
