@testable import Discovery
import Redirect
import Telemetry
import TestSupport
import Testing

@Suite("The metrics and the node table of discovery")
struct ReadoutTests {
  @Test("Metrics after a change, a failure and a split")
  func metrics() throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(consulResponse(entry("a"), index: "41"))
    var response = consulResponse(entry("b") + "," + entry("c", modifyIndex: 9), index: "42")
    response.fields["x-consul-knownleader"] = "true"
    response.fields["x-consul-lastcontact"] = "250"
    try fixture.consul(response)
    try fixture.consulFails()
    try fixture.consul(OutboundResponse(status: 500))
    let registry = MetricsRegistry()
    registry.register { [metrics = fixture.metrics, cell = fixture.cell] in
      metrics.families(cell.load(), at: cell.time.now())
    }
    let text = String(decoding: registry.render(), as: UTF8.self)
    for line in [
      #"active_node_info{target="http://b:8200",node="b"} 1"#, "active_node_known 1",
      "active_node_changes_total 2", "active_node_last_change_timestamp_seconds 1795301377",
      "active_candidates 2", #"vault_nodes{state="active"} 2"#,
      #"discovery_requests_total{source="consul",result="ok"} 2"#,
      #"discovery_requests_total{source="consul",result="status"} 1"#,
      #"discovery_requests_total{source="consul",result="unreachable"} 1"#,
      "discovery_last_success_timestamp_seconds 1795301377", "discovery_index 42",
      "consul_known_leader 1", "consul_last_contact_seconds 0.25", "discovery_stale 1",
      "discovery_confirmation_age_seconds 0",
      #"discovery_request_duration_seconds_sum{source="consul"} 0"#,
    ] {
      #expect(text.contains("\nvault_redirector_\(line)\n"), "\(line)")
    }
  }

  @Test("Metrics of probes")
  func probeMetrics() throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    fixture.probes(["a": 503])
    let registry = MetricsRegistry()
    registry.register { [metrics = fixture.metrics, cell = fixture.cell] in
      metrics.families(cell.load(), at: cell.time.now())
    }
    let text = String(decoding: registry.render(), as: UTF8.self)
    for line in [
      #"probe_status_code{node="https://a:8200"} 503"#,
      #"probe_status_code{node="https://b:8200"} 0"#, #"vault_nodes{state="sealed"} 1"#,
      #"vault_nodes{state="unreachable"} 1"#, "active_node_known 0", "discovery_stale 0",
    ] {
      #expect(text.contains("\nvault_redirector_\(line)\n"), "\(line)")
    }
    #expect(!text.contains("consul_known_leader"))
  }

  @Test("The node table as text and as JSON")
  func table() throws {
    let fixture = try MachineFixture.consul(rules: SelectionRules(scheme: .https))
    try fixture.consul(Trace.failover(10).response)
    let table = NodeTable(fixture.machine, status: fixture.status)
    #expect(table.rows.map(\.isChosen) == [true, false, false])
    let lines = table.text.split(separator: "\n")
    #expect(lines.count == 5)
    #expect(lines[0].hasPrefix("NODE     ADDRESS       ROLE      CHECKS "))
    #expect(lines[1].hasPrefix("vault-a  vault-a:8200  active    2 passing "))
    #expect(lines[1].contains("  chosen: "))
    #expect(lines[1].contains("newest"))
    #expect(lines[2].contains("-sealed-check"))
    #expect(lines[3].contains("  no: "))
    #expect(lines[3].contains("tag active"))
    #expect(lines[4] == "target: https://vault-a:8200")
    #expect(
      table.json.hasPrefix(
        #"{"nodes":[{"address":"vault-a:8200","checks":"2 passing","chosen":true,"#))
    #expect(table.json.hasSuffix(#"}],"reason":null,"target":"https://vault-a:8200"}"# + "\n"))
  }

  @Test("One round: Consul responds, all agents fail, the service is empty, a node is probed")
  func singleRound() throws {
    let log = LogCapture().log
    let consul = try FakeServer([.consul(entry("a"), index: 1)])
    let found = discoverNodes(try configuration(consul.authority), log: log)
    #expect(found.target == "http://a:8200")
    #expect(found.reason == nil)
    let refusing = try FakeServer.refusing().authority
    let failed = discoverNodes(try configuration("\(refusing),\(refusing)"), log: log)
    #expect(failed.target == nil)
    #expect(failed.reason?.hasPrefix("\(refusing): ") == true)
    #expect(failed.text.hasPrefix("no target: \(refusing): "))
    let empty = try FakeServer([.consul("", index: 1)])
    let unlisted = discoverNodes(try configuration(empty.authority), log: log)
    #expect(unlisted.reason?.contains("--service vault") == true)
    let sealed = try FakeServer([.vault(503)])
    let source = try NodeURLs(
      [try VaultAddress("http://\(sealed.authority)")],
      probes: ProbeSettings(security: OutboundSecurity()))
    let probed = discoverNodes(
      DiscoveryConfiguration(source: .nodes(source), version: "1"), log: log)
    #expect(probed.reason?.contains("sealed") == true)
    #expect(probed.reason?.contains(sealed.authority) == true)
    #expect(probed.rows.map(\.verdict) == ["no: sealed"])
  }

  private func configuration(_ address: String) throws -> DiscoveryConfiguration {
    let access = try ConsulAccess(address: address, environment: Environment([:]))
    return DiscoveryConfiguration(
      source: .consul(try ConsulSettings(access: access, rules: SelectionRules())), version: "1")
  }
}
