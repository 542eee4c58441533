@testable import Discovery
import TestSupport
import Testing

@Suite("The query for the target's storage")
struct StorageQueryTests {
  private static func sealStatus(_ type: String, status: Int = 200) -> FakeServer.Reply {
    .response(status, body: #"{"type":"shamir","sealed":false,"storage_type":"\#(type)"}"#.utf8)
  }

  private static let silence: [String: FakeServer.Reply] = [
    "Raft": sealStatus("raft"),
    "an empty type": sealStatus(""),
    "no type": .response(200, body: #"{"type":"shamir","sealed":false}"#.utf8),
    "a type that is no text": .response(200, body: #"{"storage_type":5}"#.utf8),
    "an error": sealStatus("dynamodb", status: 500),
    "a redirect": .response(307, ["Location: http://127.0.0.1:1/"], body: []),
    "HTML": .response(200, body: "<html>dynamodb".utf8),
    "a reset": .reset(after: []),
    "no response": .hang,
  ]

  private func query(
    _ fixture: MachineFixture, security: OutboundSecurity = OutboundSecurity()
  ) -> StorageQuery? {
    let table = NodeTable(fixture.machine, status: fixture.status)
    return StorageQuery(table, security: security, version: "1.2.3")
  }

  /// A query for this server as the active node.
  private func query(_ server: FakeServer) throws -> StorageQuery {
    let source = try NodeURLs(
      [try VaultAddress("http://\(server.authority)")],
      probes: ProbeSettings(security: OutboundSecurity()))
    let fixture = MachineFixture(DiscoveryConfiguration(source: .nodes(source), version: "1.2.3"))
    fixture.probes(["127.0.0.1": 200])
    return try #require(query(fixture))
  }

  @Test(arguments: [
    ("dynamodb", Storage.dynamodb), ("consul", .consul), ("postgresql", .postgresql),
  ])
  func oneRequestWithoutATokenFindsTheStorage(_ type: String, storage: Storage) throws {
    let server = try FakeServer([Self.sealStatus(type)])
    #expect(try query(server).perform() == storage)
    #expect(server.heads.count == 1)
    let head = try #require(server.heads.first)
    #expect(head.hasPrefix("GET /v1/sys/seal-status HTTP/1.1\r\n"))
    #expect(!head.lowercased().contains("token"))
  }

  @Test(arguments: silence.keys.sorted())
  func anyOtherResponseGivesNothing(_ name: String) throws {
    let server = try FakeServer([try #require(Self.silence[name])])
    #expect(try query(server).perform() == nil)
    try server.reached(requests: 1)
  }

  @Test func aClosedPortGivesNothing() throws {
    #expect(try query(try FakeServer.refusing()).perform() == nil)
  }

  @Test func withoutATargetThereIsNoQuery() throws {
    let fixture = try MachineFixture.probes(["vault-a", "vault-b"])
    fixture.probes(["vault-a": 429, "vault-b": 503])
    #expect(query(fixture) == nil)
  }

  @Test func theRequestGoesWhereTheProbesGoWithTheirSettings() throws {
    let fixture = try MachineFixture.probes(["vault-a", "vault-b"])
    fixture.probes(["vault-a": 429, "vault-b": 200])
    var security = OutboundSecurity()
    security.serverName = "vault.example.com"
    security.credentials = .init(client: .init(certificate: "client.pem", key: "client-key.pem"))
    let request = try #require(query(fixture, security: security)).request
    #expect(request.url == "https://vault-b:8200/v1/sys/seal-status")
    #expect(request.addresses == ["192.0.2.2"])
    #expect(request.security == security)
    #expect(request.timeout == .seconds(2))
  }

  @Test func withoutProbesTheRequestGoesToConsulsTarget() throws {
    let consul = try FakeServer([.consul(entry("vault-a"), index: 1)])
    let access = try ConsulAccess(address: consul.authority, environment: Environment([:]))
    let source = try ConsulSettings(
      access: access, rules: SelectionRules(), pollInterval: .seconds(5))
    let table = discoverNodes(
      DiscoveryConfiguration(source: .consul(source), version: "1.2.3"), log: LogCapture().log)
    let query = StorageQuery(table, security: OutboundSecurity(), version: "1.2.3")
    #expect(query?.request.url == "http://vault-a:8200/v1/sys/seal-status")
  }
}
