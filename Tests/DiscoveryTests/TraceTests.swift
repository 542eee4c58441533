@testable import Discovery
import Redirect
import Testing

@Suite("Recorded responses of a real Consul")
struct TraceTests {
  /// The node that must be published after each file of the failover. It is never the dead one.
  static let expected: [(files: ClosedRange<Int>, node: String?)] = [
    (1...1, "vault-a"), (2...3, nil), (4...7, "vault-b"), (8...9, nil), (10...15, "vault-a"),
    (16...18, nil), (19...22, "vault-b"),
  ]

  @Test("A failover, response by response", arguments: [TargetRule.node, .ip, .service])
  func failover(rule: TargetRule) throws {
    let fixture = try MachineFixture.consul(rules: SelectionRules(target: rule))
    var requests: [String] = []
    for (files, node) in Self.expected {
      for number in files {
        let request = try fixture.consul(Trace.failover(number).response)
        requests.append(request.url)
        #expect(fixture.node == node, "after \(number).http")
        #expect(fixture.status.state == .current)
      }
    }
    #expect(requests[0] == "http://127.0.0.1:8500/v1/health/service/vault?stale")
    #expect(
      requests[1] == "http://127.0.0.1:8500/v1/health/service/vault?stale&index=24&wait=10000ms")
    #expect(requests[21].hasSuffix("&index=51&wait=10000ms"))
    #expect(fixture.logged.lines(containing: "active_node_changed").count == 7)
  }

  @Test("The same failover without pauses: every response takes effect at once")
  func withoutPauses() throws {
    let fixture = try MachineFixture.consul()
    for number in 1...7 { try fixture.consul(Trace.failover(number).response) }
    #expect(fixture.clock.now.monotonic == .seconds(1000))
  }

  @Test("After an error the last node stays, and the status says why", arguments: Trace.errors)
  func errors(name: String) throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(Trace.failover(1).response)
    let trace = try Trace("errors/\(name).http")
    try fixture.consul(trace.response)
    #expect(fixture.node == "vault-a")
    #expect(fixture.status.state == .silent)
    #expect(fixture.status.lastError?.contains("status \(trace.response.status)") == true)
    try fixture.consul(Trace.failover(4).response)
    #expect(fixture.node == "vault-b")
    #expect(fixture.status.state == .current)
    #expect(fixture.status.lastError == nil)
  }

  @Test("After an empty list that may be filtered the last node stays, and the status says why")
  func filtered() throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(Trace.failover(1).response)
    try fixture.consul(Trace("errors/anonymous-filtered.http").response)
    fixture.clock.advance(by: .seconds(60))
    _ = fixture.due()
    #expect(fixture.node == "vault-a")
    #expect(fixture.status.state == .silent)
    let reason = try #require(fixture.status.lastError)
    for part in ["CONSUL_HTTP_TOKEN", "service:read", "node:read"] {
      #expect(reason.contains(part))
    }
    #expect(
      fixture.logged.lines(
        containing: "consul_response_partial kept=http://vault-a:8200 reason=\(reason)"
      ).count == 1)
  }
}
