import Redirect
import Sys
import Testing

@testable import Discovery

/// The redirector loses its path to some or all nodes. A lost probe takes its two seconds.
struct LostPathTests {
  private static let hosts = ["a", "b", "c"]

  private func cluster(_ mode: FakeCluster.Mode) throws -> FakeCluster {
    let cluster = try FakeCluster(Self.hosts, mode: mode)
    cluster.nodes = ["a": .active("a"), "b": .standby(of: "a"), "c": .standby(of: "a")]
    cluster.run()
    return cluster
  }

  private func destination(_ cluster: FakeCluster) -> Destination {
    cluster.fixture.cell.destination.load()
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func nobodyIsHeldOnceEveryNodeHasMissedAProbe(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    cluster.lose(Self.hosts)
    cluster.run(for: .seconds(1))
    #expect(destination(cluster).isSuspect)
    cluster.run(for: .seconds(2))
    #expect(!destination(cluster).isSuspect && cluster.target == "a")
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func clientsAreHeldFromTheLeadersFirstMissUntilItsSuccessor(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    cluster.lose(["a"])
    cluster.run(for: .milliseconds(200))
    for _ in 0..<200 {
      #expect(destination(cluster).isSuspect || cluster.target == nil)
      cluster.run(for: .milliseconds(50))
    }
    cluster.nodes["b"] = .active("b")
    cluster.run(for: .seconds(1))
    #expect(cluster.target == "b")
  }

  /// It shows only the active node, or has shown a standby and now chooses the dead leader.
  @Test(arguments: [FakeCluster.Node.active("a"), .standby(of: "a")].map(\.status))
  func aLoadBalancerAsSeedIsNoEvidence(status: Int) throws {
    let cluster = try FakeCluster(["balancer"], areSeeds: true)
    cluster.nodes = [
      "a": .active("a"), "balancer": status == 200 ? .active("a") : .standby(of: "a"),
    ]
    cluster.run()
    cluster.lose(["a", "balancer"])
    cluster.run(for: .seconds(20))
    #expect(destination(cluster).isSuspect)
  }

  /// The leader's second probe is sent while the network is still away, and is lost too.
  @Test(arguments: FakeCluster.Mode.allCases)
  func aBlipDropsNoHealthyLeader(mode: FakeCluster.Mode) throws {
    let cluster = try cluster(mode)
    let healthy = cluster.nodes
    cluster.lose(Self.hosts)
    cluster.run(for: .seconds(3))
    // The standbys' second probes get through, by a retransmission.
    cluster.nodes = healthy.merging(["a": .unreachable]) { $1 }
    cluster.finishRequests(to: ["b", "c"])
    cluster.delay = { _ in .zero }
    while cluster.hasOpenRequest(to: "a") { cluster.run(for: .milliseconds(1)) }
    #expect(cluster.target == "a")
    cluster.nodes = healthy
    cluster.run()
    #expect(cluster.logged("active_node_changed").count == 1)
  }

  @Test func anExpiredTargetGetsNoHealthGrace() throws {
    let fixture = try MachineFixture.probes(["a", "b"], staleLimit: .seconds(10))
    func isReady() -> Bool {
      let settings = RedirectSettings(
        version: "1", sourceURL: "", consulHostPort: nil, healthGrace: .seconds(60))
      let snapshot = fixture.cell.load()
      return Readiness(snapshot, settings: settings, now: fixture.clock.now, isDraining: false)
        .isReady
    }
    fixture.probes(["a": 200, "b": 429])
    for _ in 0..<9 {
      fixture.clock.advance(by: .seconds(1))
      fixture.probes([:])
    }
    #expect(isReady())
    fixture.clock.advance(by: .seconds(2))
    fixture.probes([:])
    #expect(fixture.node == nil && !isReady())
  }
}
