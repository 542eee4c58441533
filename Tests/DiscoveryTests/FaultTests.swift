import Redirect
import Testing

@testable import Discovery

/// The causes that set-up and the diagnosis decide by.
struct FaultTests {
  private func faults(_ fixture: MachineFixture) -> Set<DiscoveryFault> {
    NodeTable(fixture.machine, status: fixture.status).faults
  }

  @Test(
    arguments: [
      (403, "", "t", [DiscoveryFault.consulToken]), (200, "[]", nil, [.consulToken]),
      (200, "[]", "t", []), (500, "CONSUL_HTTP_TOKEN --vault-seed", nil, []),
    ] as [(Int, String, String?, Set<DiscoveryFault>)])
  func consulsResponse(status: Int, body: String, token: String?, expected: Set<DiscoveryFault>)
    throws
  {
    let fixture = try MachineFixture.consul(
      environment: token.map { ["CONSUL_HTTP_TOKEN": $0] } ?? [:])
    try fixture.consul(OutboundResponse(status: status, body: Array(body.utf8)))
    #expect(faults(fixture) == expected)
    try fixture.consul(consulResponse(entry("a", tags: "[]")))
    #expect(faults(fixture) == [])
  }

  @Test(arguments: [("allow", false), ("deny", true), (nil, true)] as [(String?, Bool)])
  func anEmptyListWithoutAToken(defaultPolicy: String?, isFault: Bool) throws {
    let fixture = try MachineFixture.consul()
    var response = consulResponse("")
    response.fields["x-consul-default-acl-policy"] = defaultPolicy
    try fixture.consul(response)
    #expect(faults(fixture) == (isFault ? [.consulToken] : []))
    let reason = try #require(fixture.status.lastError)
    // The header has the agent's policy, and the servers' may differ.
    #expect(reason.contains("CONSUL_HTTP_TOKEN"))
    #expect(reason.contains("Vault is not up") == (defaultPolicy != "deny"))
    #expect(reason.contains("no service_registration block") == (defaultPolicy != "deny"))
    #expect(reason.contains("SIGHUP") == (defaultPolicy != "deny"))
  }

  @Test func vaultsPortIsProbablyNotConsuls() throws {
    let fixture = try MachineFixture.consul(address: "127.0.0.1:8200")
    try fixture.consulFails()
    #expect(faults(fixture) == [.notConsul])
  }

  @Test(arguments: [true, false]) func plainHTTPOnATLSPort(isSeed: Bool) throws {
    let cluster = try FakeCluster(["a"], areSeeds: isSeed, scheme: "http")
    let body = Array("Client sent an HTTP request to an HTTPS server.".utf8)
    cluster.nodes["a"] = .init(
      status: 400, override: ("", .success(OutboundResponse(status: 400, body: body))))
    cluster.run()
    #expect(faults(cluster.fixture) == [.expectsTLS])
  }

  @Test func aLeaderWithoutTLS() throws {
    let cluster = try FakeCluster(["a"], areSeeds: true, scheme: "http", requiresHTTPS: true)
    cluster.nodes["a"] = .init(status: 200, leader: "http://a:8200")
    cluster.run()
    #expect(faults(cluster.fixture) == [.downgrade])
  }

  @Test func aNodeThatIsNotAllowed() throws {
    let cluster = try FakeCluster(["a"], targets: TargetGuard(allowed: [try TargetPattern("b")]))
    cluster.nodes["a"] = .active("a")
    cluster.run()
    #expect(cluster.fixture.status.nodes.map(\.fault) == [.notAllowed])
  }
}
