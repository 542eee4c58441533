@testable import Discovery
import Redirect
import Testing

@Suite("A node is one node, however many addresses lead to it")
struct AliasTests {
  private let ipv4 = ["192.0.2.11", "192.0.2.12", "192.0.2.13"]
  private let ipv6 = ["2001:db8::1", "2001:db8::2", "2001:db8::3"]

  /// The first one leads.
  private func start(_ cluster: FakeCluster, at addresses: [String]) {
    for address in addresses { cluster.nodes[address] = .standby(of: "a") }
    cluster.nodes[addresses[0]] = .active("a")
  }

  @Test("A seed's address and the leader's name are one row")
  func seedAndLeader() throws {
    let cluster = try FakeCluster(["all"], areSeeds: true)
    cluster.fixture.names = ["all": ipv4, "a": [ipv4[0]]]
    start(cluster, at: ipv4)
    cluster.run()
    #expect(cluster.target == "a")
    #expect(cluster.fixture.status.nodes.map(\.state) == [.active, .standby, .standby])
  }

  @Test("Nodes behind a proxy that routes by name still fail over")
  func sharedAddress() throws {
    let cluster = try FakeCluster(["a", "b", "c"])
    for host in ["a", "b", "c"] { cluster.fixture.names[host] = [ipv4[0]] }
    for leader in ["a", "c", "b"] {
      for host in ["a", "b", "c"] { cluster.nodes[host] = .standby(of: leader) }
      cluster.nodes[leader] = .active(leader)
      cluster.run()
      #expect(cluster.target == leader)
    }
  }

  @Test("The address family that responds is used, also after an outage", arguments: [false, true])
  func dualStack(listensOnIPv6: Bool) throws {
    let cluster = try FakeCluster(["all"])
    cluster.fixture.names["all"] = ipv6 + ipv4
    for _ in 1...2 {
      start(cluster, at: ipv4)
      if listensOnIPv6 { start(cluster, at: ipv6) }
      cluster.run()
      #expect(cluster.target == (listensOnIPv6 ? ipv6[0] : ipv4[0]))
      #expect(cluster.fixture.status.nodes.count == 3)
      cluster.nodes = [:]
      cluster.run()
    }
  }
}
