@testable import Discovery
import Redirect
import Testing

@Suite("A node is excluded for as long as there is evidence")
struct ExclusionTests {
  private func cluster() throws -> FakeCluster {
    let cluster = try FakeCluster(["seed"], areSeeds: true)
    cluster.nodes = ["seed": .standby(of: "a"), "a": .active("a")]
    cluster.run()
    return cluster
  }

  /// The leader is briefly a standby that names itself.
  private func alternate(_ cluster: FakeCluster) {
    cluster.nodes["a"] = .standby(of: "a")
    cluster.run(for: .seconds(1))
    cluster.nodes["a"] = .active("a")
    cluster.run(for: .seconds(1))
  }

  @Test("A leader without storage gets no clients, however often it recovers")
  func storageOutage() throws {
    let cluster = try cluster()
    for _ in 1...4 {
      cluster.nodes["a"] = .withoutStorage
      cluster.run(for: .milliseconds(200))
      #expect(cluster.target == nil)
      #expect(cluster.fixture.status.lastError?.contains("storage") == true)
      alternate(cluster)
      #expect(cluster.target == "a")
    }
  }

  @Test("A leader that looked like a load balancer is tried again")
  func balancer() throws {
    let cluster = try cluster()
    for _ in 1...3 { alternate(cluster) }
    #expect(cluster.target == nil)
    cluster.fixture.clock.advance(by: PastLeader.evidenceTime)
    cluster.run()
    #expect(cluster.target == "a")
  }

  @Test("A second A record excludes the leader only until it is removed")
  func secondRecord() throws {
    let cluster = try cluster()
    cluster.fixture.names["a"] = ["192.0.2.8", "192.0.2.9"]
    cluster.run(for: .seconds(12))
    #expect(cluster.target == nil)
    cluster.fixture.names["a"] = ["192.0.2.8"]
    cluster.fixture.machine.reload(now: cluster.fixture.clock.now)
    cluster.run(for: .seconds(1))
    #expect(cluster.target == "a")
  }
}
