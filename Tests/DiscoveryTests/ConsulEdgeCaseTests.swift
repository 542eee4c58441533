@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Unusual states of Consul's catalog")
struct ConsulEdgeCaseTests {
  private static let standby = #"["standby"]"#

  @Test("With a token, an empty list is complete unless it was streamed", arguments: [false, true])
  func emptyList(isStreamed: Bool) throws {
    let fixture = try MachineFixture.consul(environment: ["CONSUL_HTTP_TOKEN": "s3cret"])
    try fixture.consul(consulResponse(entry("a")))
    var empty = consulResponse("", index: "8")
    empty.fields["x-consul-default-acl-policy"] = "deny"
    empty.fields["x-consul-query-backend"] = isStreamed ? "streaming" : "blocking-query"
    try fixture.consul(empty)
    #expect(fixture.node == "a")
    fixture.clock.advance(by: .seconds(5))
    _ = fixture.due()
    #expect(fixture.node == (isStreamed ? "a" : nil))
  }

  @Test("Port 0 in a tagged address means the service's port")
  func portZero() throws {
    let fixture = try MachineFixture.consul(rules: SelectionRules(target: .wan))
    let wan = #","TaggedAddresses":{"wan":{"Address":"203.0.113.5","Port":0}}"#
    try fixture.consul(consulResponse(entry("a", more: wan)))
    #expect(fixture.cell.load().node?.target.authority == "203.0.113.5:8200")
  }

  @Test("Of two nodes at one agent, the standby is shown as such, with the remedy")
  func duplicateTarget() throws {
    let fixture = try MachineFixture.consul()
    let standby = entry("a", tags: Self.standby, address: "10.0.0.2")
    try fixture.consul(consulResponse(standby + "," + entry("a", address: "10.0.0.3")))
    let rows = NodeTable(fixture.machine, status: fixture.status).rows
    #expect(rows.map(\.role) == ["standby", "active"])
    #expect(rows.map(\.isChosen) == [false, true])
    #expect(rows[0].verdict.contains("--target service"))
  }

  @Test(
    "A leaderless Consul confirms the node within a stale limit of 4 s", arguments: [false, true])
  func leaderless(leaderQueryHangs: Bool) throws {
    let fixture = try MachineFixture.consul(staleLimit: .seconds(4))
    try fixture.consul(consulResponse(entry("a")))
    var stale = consulResponse(entry("a"))
    stale.fields["x-consul-knownleader"] = "false"
    for _ in 0..<40 {
      try fixture.consul(stale)
      let request = try fixture.nextQuery()
      if leaderQueryHangs { fixture.clock.advance(by: request.timeout) }
      _ = fixture.due()
      fixture.machine.handle(
        .success(OutboundResponse(status: 500)), of: .consul, now: fixture.clock.now)
    }
    #expect(fixture.node == "a")
    #expect(fixture.logged.lines(containing: "discovery_expired").isEmpty)
  }

  @Test("A standby in maintenance is shown as critical", arguments: [false, true])
  func maintenance(verifies: Bool) throws {
    let fixture = try MachineFixture.consul(
      rules: SelectionRules(scheme: .https), verifies: verifies)
    let checks = #"[{"CheckID":"_node_maintenance","Status":"critical"}]"#
    try fixture.consul(
      consulResponse(entry("a") + "," + entry("b", tags: Self.standby, checks: checks)))
    fixture.probes(["a": 200, "b": 429])
    #expect(fixture.status.nodes.map(\.state) == [.active, .critical])
  }

  @Test("A streaming agent confirms the target within the shortest stale limit")
  func streamingWithShortLimit() throws {
    let fixture = try MachineFixture.consul(staleLimit: .seconds(2))
    for _ in 1...100 {
      let request = try fixture.nextQuery()
      var response = consulResponse(entry("a"))
      if request.path.contains("wait=1000ms") {
        response.fields["x-consul-query-backend"] = "streaming"
        fixture.clock.advance(by: .milliseconds(1060))
      }
      _ = fixture.due()
      fixture.machine.handle(.success(response), of: .consul, now: fixture.clock.now)
    }
    #expect(fixture.logged.lines(containing: "discovery_expired").isEmpty)
  }
}
