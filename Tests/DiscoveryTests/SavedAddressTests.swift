@testable import Discovery
import Redirect
import Testing

@Suite("A saved target that is one address of a shared name")
struct SavedAddressTests {
  private let leader = "10.0.0.1"
  private let standby = "10.0.0.2"

  /// The new process cannot resolve any name yet.
  private func restarted(_ hosts: [String]) throws -> FakeCluster {
    let old = try FakeCluster(hosts)
    old.nodes = [leader: .active(leader), standby: .standby(of: leader)]
    old.fixture.names["nodes"] = [leader, standby]
    // The new process's clock starts over, and would ignore a target from a later second.
    old.run(for: .milliseconds(500))
    let cluster = try FakeCluster(hosts, saved: old.fixture.machine.savedState)
    cluster.nodes = old.nodes
    for host in hosts { cluster.fixture.names[host] = [] }
    cluster.run()
    try #require(cluster.target == leader)
    return cluster
  }

  @Test func isProbedUnderThatName() throws {
    let requests = try restarted(["nodes"]).requests
    #expect(Set(requests.map(\.host)) == ["nodes"])
    #expect(Set(requests.map(\.addresses)) == [[leader]])
  }

  @Test func staysTheTargetWhenTheNameResolves() throws {
    let cluster = try restarted(["nodes"])
    cluster.fixture.names["nodes"] = [leader, standby]
    cluster.run(for: .seconds(12))
    #expect(cluster.fixture.machine.probedHosts.contains(standby))
    #expect(cluster.logged("active_node_changed").count == 1)
  }

  @Test(arguments: [["nodes", "others"], ["10.0.0.1", "nodes"]])
  func isProbedByItsAddressUnlessOnlyOneNameFits(hosts: [String]) throws {
    #expect(Set(try restarted(hosts).requests.map(\.host)) == [leader])
  }
}
