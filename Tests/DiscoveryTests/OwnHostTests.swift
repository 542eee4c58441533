import Redirect
import Sys
import Testing

@testable import Discovery

/// The active node `a` runs on this host, where its name is 127.0.1.1.
struct OwnHostTests {
  private let own = "192.0.2.1"

  @Test func aSeedsAddressOfThisHostComesFirst() throws {
    let cluster = try FakeCluster(["nodes"], areSeeds: true)
    cluster.fixture.names = ["nodes": [own, "192.0.2.2"], "a": ["127.0.1.1"]]
    cluster.nodes = [own: .active("a"), "192.0.2.2": .standby(of: "a")]
    cluster.run()
    #expect(cluster.target == nil)
    cluster.fixture.machine.setLocalHosts([own], now: cluster.fixture.clock.now)
    cluster.run()
    #expect(cluster.target == "a")
    #expect(cluster.requests.last { $0.host == "a" }?.addresses == [own, "127.0.1.1"])
  }

  @Test func consulsAddressOfThisHostComesFirst() throws {
    let cluster = try FakeCluster(["a"], mode: .consul)
    cluster.fixture.names = ["a": ["127.0.1.1"]]
    cluster.fixture.machine.setLocalHosts([own], now: cluster.fixture.clock.now)
    cluster.nodes = ["a": .active("a")]
    cluster.run()
    #expect(cluster.requests.last { $0.host == "a" }?.addresses == [own, "127.0.1.1"])
  }

  @Test(arguments: [true, false]) func withoutProbesTheRelayPrefersItToo(isOwn: Bool) throws {
    let url = try #require(RedirectTarget(scheme: .https, host: "a", port: 8200))
    var member = Member(ActiveNode(target: url, name: "a"))
    member.registeredAddress = SocketAddress(numeric: own, port: 8200)
    var targets = TargetGuard(localHosts: isOwn ? [own] : [])
    targets.found["a"] = [try #require(SocketAddress(numeric: "127.0.1.1", port: 0))]
    let hosts = Routing(member, targets) { _ in true }.route(to: url)?.addresses.map(\.host)
    #expect(hosts == (isOwn ? [own, "127.0.1.1"] : ["127.0.1.1", own]))
  }

  @Test func ourOwnListenerIsNoAddressOfTheNode() throws {
    let listener = try #require(SocketAddress(numeric: own, port: 8200))
    let targets = TargetGuard(listeners: [listener], localHosts: [own])
    #expect(
      targets.preferringInterface(to: ["127.0.1.1"], port: 8200, known: [listener]) == ["127.0.1.1"]
    )
  }
}
