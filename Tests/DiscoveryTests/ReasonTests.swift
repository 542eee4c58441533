@testable import Discovery
import Redirect
import Testing

@Suite("The log says why there is no active node")
struct ReasonTests {
  private func expectWarning(_ text: String, in fixture: MachineFixture) {
    #expect(fixture.node == nil)
    let lines = fixture.logged.lines
    #expect(lines.contains { $0.hasPrefix("warning") && $0.contains(text) }, "\(lines)")
  }

  @Test(
    "An empty list or a 403 from Consul",
    arguments: [
      (200, "deny", "", "CONSUL_HTTP_TOKEN"), (200, "allow", "", "--service vault"),
      (200, "deny", "s3cret", "--service vault"), (403, "deny", "s3cret", "rejected"),
      (403, "deny", "", "required"),
    ])
  func consul(status: Int, policy: String, token: String, reason: String) throws {
    let fixture = try MachineFixture.consul(environment: ["CONSUL_HTTP_TOKEN": token])
    var response = consulResponse("")
    response.status = status
    response.fields["x-consul-default-acl-policy"] = policy
    try fixture.consul(response)
    expectWarning(reason, in: fixture)
  }

  @Test("Each new cause is logged once")
  func sealed() throws {
    let fixture = try MachineFixture.consul()
    let checks = #"[{"CheckID":"sealed","Status":"critical","Output":"Vault Sealed"}]"#
    for entries in ["", "", entry("a", checks: checks), entry("a", checks: checks)] {
      try fixture.consul(consulResponse(entries))
    }
    let lines = fixture.logged.lines(containing: "no_active_node")
    #expect(lines.map { $0.contains("are sealed") } == [false, true])
  }

  @Test(
    "A node's response or failure",
    arguments: [
      (.success(vaultResponse(503)), "are sealed"),
      (
        .success(
          OutboundResponse(
            status: 400, body: Array("Client sent an HTTP request to an HTTPS server.".utf8))),
        "use https://"
      ),
      (.success(OutboundResponse(status: 508)), "a redirector"),
      (
        .failure(OutboundFailure(kind: .clientCertificate, reason: "set VAULT_CLIENT_CERT")),
        "VAULT_CLIENT_CERT"
      ),
    ] as [(OutboundResult, String)], [false, true])
  func probes(example: (result: OutboundResult, reason: String), areSeeds: Bool) throws {
    let cluster = try FakeCluster(["a"], areSeeds: areSeeds)
    cluster.nodes["a"] = .init(status: 0, override: ("", example.result))
    cluster.run()
    expectWarning(example.reason, in: cluster.fixture)
  }
}
