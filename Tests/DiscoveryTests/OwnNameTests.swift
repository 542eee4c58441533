import Redirect
import Sys
import Testing

@testable import Discovery

/// The active node `a` runs on this host, whose name has every local address.
struct OwnNameTests {
  private let own = MachineFixture.outboundAddress
  private let bridges = (1...5).map { "172.1\($0).0.1" }

  private func prepare(_ cluster: FakeCluster, interfaces: [String]) {
    cluster.fixture.hostName = "A.example.com"
    cluster.fixture.interfaces = Set(interfaces)
    cluster.fixture.names["a"] = ["127.0.0.2", "fe80::1"] + interfaces
    cluster.fixture.names["b"] = ["192.0.2.2"]
    cluster.nodes = ["a": .active("a"), "b": .standby(of: "a")]
  }

  private func addresses(_ cluster: FakeCluster) -> [String]? {
    cluster.requests.last { $0.host == "a" }?.addresses
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func itIsOneNodeWithAllAddressesAndLoopbackLast(mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["a", "b"], mode: mode)
    prepare(cluster, interfaces: bridges + [own])
    cluster.run()
    #expect(cluster.targets == ["a"])
    #expect(addresses(cluster) == [own] + bridges + ["127.0.0.2"])
  }

  @Test func aSeedsAddressComesBeforeTheOutboundOne() throws {
    let cluster = try FakeCluster(["nodes"], areSeeds: true)
    prepare(cluster, interfaces: [bridges[0], own, "198.51.100.1"])
    cluster.fixture.names["nodes"] = ["198.51.100.1", "198.51.100.2"]
    cluster.nodes["198.51.100.1"] = .active("a")
    cluster.nodes["198.51.100.2"] = .standby(of: "a")
    cluster.run()
    #expect(cluster.target == "a")
    #expect(addresses(cluster) == ["198.51.100.1", own, bridges[0], "127.0.0.2"])
  }

  @Test func noClientGoesToTheBridgeWhileTheOtherNodesAreBeingResolved() throws {
    let cluster = try FakeCluster(["a", "b"], template: "https://{ip}:8200")
    prepare(cluster, interfaces: [bridges[0], own])
    let lookups = cluster.fixture.machine.lookupsDue(now: cluster.fixture.clock.now)
    for query in lookups {
      let found = (cluster.fixture.names[query.host] ?? []).compactMap { text in
        SocketAddress(numeric: text, port: 0).map { ResolvedAddress(address: $0, name: nil) }
      }
      let list = query.interpret(found, hostName: "a") { cluster.fixture.interfaces }
      cluster.fixture.machine.handle([(query, .success(list))], now: cluster.fixture.clock.now)
      cluster.run()
    }
    #expect(cluster.targets == [own])
  }

  @Test func aBridgeThatComesAndGoesChangesNothing() throws {
    let cluster = try FakeCluster(["a", "b"])
    for round in 0..<6 {
      prepare(cluster, interfaces: [bridges[round % 2], own])
      cluster.run(for: .seconds(15))
      #expect(cluster.target == "a")
    }
    #expect(cluster.targets == ["a"])
  }

  @Test(arguments: [
    ("vault", "vault", ["192.0.2.1", "172.17.0.1"], true),
    ("vault.example.com", "vault.example.com", ["192.0.2.1", "172.17.0.1"], true),
    ("vault", "vault.example.com", ["192.0.2.1", "172.17.0.1"], false),
    ("vault", "nodes", ["192.0.2.1", "172.17.0.1"], false),
    ("vault", "vault", ["192.0.2.1", "192.0.2.2"], false),
    ("vault", "vault", ["127.0.0.2", "127.0.0.3"], false),
  ])
  func onlyTheHostNameWithLocalAddressesIsOneNode(
    hostName: String, name: String, hosts: [String], isOwn: Bool
  ) {
    let found = DNSQuery(host: name, wantsNames: false)
      .interpret(resolved(hosts), hostName: hostName) { ["192.0.2.1", "172.17.0.1"] }
    #expect(found.map(\.isOfOwnName) == [isOwn, isOwn])
  }

  @Test(arguments: [
    (["fe80::1", "169.254.0.1", "2001:db8::1"], ["2001:db8::1"]), (["fe80::1"], ["fe80::1"]),
  ])
  func linkLocalAddressesCountOnlyWithoutOthers(hosts: [String], kept: [String]) {
    let found = DNSQuery(host: "b", wantsNames: false).interpret(resolved(hosts), hostName: "a") {
      []
    }
    #expect(found.map(\.address.host) == kept)
  }

  private func resolved(_ hosts: [String]) -> [ResolvedAddress] {
    hosts.compactMap { SocketAddress(numeric: $0, port: 0) }
      .map { ResolvedAddress(address: $0, name: nil) }
  }
}
