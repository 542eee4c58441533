@testable import Discovery
import Redirect
import Testing

@Suite("Consul's response, verified with the nodes")
struct VerificationTests {
  private static let rules = SelectionRules(scheme: .https)

  private func fixture(staleLimit: Duration = .seconds(300)) throws -> MachineFixture {
    try MachineFixture.consul(rules: Self.rules, staleLimit: staleLimit, verifies: true)
  }

  private func standby(_ name: String) -> String { entry(name, tags: #"["standby"]"#) }

  @Test("A new target is published only after it has returned 200")
  func adoption() throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("a") + "," + standby("b")))
    #expect(fixture.node == nil)
    fixture.probes(["a": 429, "b": 429])
    #expect(fixture.node == nil)
    fixture.clock.advance(by: .milliseconds(300))
    fixture.probes(["a": 200, "b": 429])
    #expect(fixture.node == "a")
  }

  @Test("If Consul lists two active nodes, the one that returns 200 is published")
  func split() throws {
    let fixture = try fixture()
    try fixture.consul(
      consulResponse(entry("a", modifyIndex: 99) + "," + entry("b", modifyIndex: 1)))
    fixture.probes(["a": 429, "b": 200])
    #expect(fixture.node == "b")
    #expect(fixture.logged.lines(containing: "multiple_active_nodes").count == 1)
  }

  @Test("The published node stays while it returns 200, even if Consul already lists another")
  func lag() throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("a") + "," + standby("b")))
    fixture.probes(["a": 200, "b": 429])
    fixture.clock.advance(by: .milliseconds(25))
    try fixture.consul(consulResponse(standby("a") + "," + entry("b")))
    #expect(fixture.node == "a")
    fixture.probes(["a": 429, "b": 429])
    #expect(fixture.node == nil)
    fixture.clock.advance(by: .milliseconds(300))
    fixture.probes(["a": 429, "b": 200])
    #expect(fixture.node == "b")
  }

  @Test(
    "The published node's own response decides, even if Consul still lists it as active",
    arguments: [(429, nil), (503, nil), (nil, "a"), (502, "a")] as [(Int?, String?)])
  func incumbent(status: Int?, expected: String?) throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("a") + "," + standby("b")))
    fixture.probes(["a": 200, "b": 429])
    fixture.clock.advance(by: .seconds(2))
    var states = ["b": 429]
    states["a"] = status
    fixture.probes(states)
    #expect(fixture.node == expected)
  }

  @Test("A node that returns 200 is published at once, even if Consul lists it as a standby")
  func tagsLag() throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("a") + "," + standby("b")))
    fixture.probes(["a": 200, "b": 429])
    fixture.clock.advance(by: .seconds(2))
    fixture.probes(["a": 429, "b": 200])
    #expect(fixture.node == "b")
    // The same applies while Consul lists no active node.
    try fixture.consul(consulResponse(standby("a") + "," + standby("b")))
    fixture.clock.advance(by: .seconds(2))
    fixture.probes(["a": 200, "b": 429])
    #expect(fixture.node == "a")
  }

  @Test(
    "While the active node's agent restarts, the node stays as long as it returns 200",
    arguments: [#"[{"CheckID":"serfHealth","Status":"critical"}]"#, nil] as [String?])
  func agentRestart(checks: String?) throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("a") + "," + standby("b")))
    fixture.probes(["a": 200, "b": 429])
    let rest = checks.map { entry("a", checks: $0) + "," } ?? ""
    try fixture.consul(consulResponse(rest + standby("b")))
    for _ in 0..<100 {
      fixture.clock.advance(by: .seconds(1))
      fixture.probes(["a": 200, "b": 429])
      #expect(fixture.node == "a")
    }
    fixture.clock.advance(by: .seconds(1))
    fixture.probes(["b": 429])
    #expect(fixture.node == nil)
  }

  @Test("If the new active node is not allowed, the old one stays while it returns 200")
  func notAllowed() throws {
    let fixture = try MachineFixture.consul(
      rules: Self.rules, targets: TargetGuard(allowed: [try TargetPattern("vault-*")]),
      verifies: true)
    try fixture.consul(consulResponse(entry("vault-a") + "," + standby("evil")))
    fixture.probes(["vault-a": 200])
    try fixture.consul(consulResponse(standby("vault-a") + "," + entry("evil")))
    #expect(fixture.node == "vault-a")
    #expect(fixture.due().allSatisfy { $0.request.host != "evil" })
    fixture.clock.advance(by: .seconds(1))
    fixture.probes(["vault-a": 429])
    #expect(fixture.node == nil)
  }

  @Test("A node with an invalid certificate is not chosen, and all reports say why")
  func untrusted() throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("a") + "," + standby("b")))
    for _ in 0..<3 {
      for (query, request) in fixture.due() where query != .consul {
        let isA = request.host == "a"
        fixture.machine.handle(
          isA
            ? .failure(OutboundFailure(kind: .tls, reason: "self-signed certificate"))
            : .success(vaultResponse(429)), of: query, now: fixture.clock.now)
      }
      fixture.clock.advance(by: .seconds(2))
    }
    #expect(fixture.node == nil)
    let reason = "untrusted: self-signed certificate"
    #expect(fixture.status.lastError?.contains(reason) == true)
    #expect(fixture.status.nodes.map(\.reason) == [reason, "standby"])
    let lines = fixture.logged.lines(containing: "warning node_unusable")
    #expect(
      lines.map { $0.hasPrefix("warning node_unusable node=a reason=\(reason) msg=") } == [true])
    fixture.metrics.update { #expect($0.rejections[.tls] == 1) }
    let table = NodeTable(fixture.machine, status: fixture.status)
    #expect(table.rows[0].verdict == "no: \(reason)")
    #expect(table.reason?.contains(reason) == true)
    #expect(table.reason?.contains("standby") == true)
    try fixture.consul(consulResponse(""))
    #expect(
      fixture.status.lastError?.contains("--service vault") == true)
  }

  @Test(
    "While Consul is unreachable the nodes' responses count, and the last one starts the stale limit"
  )
  func outage() throws {
    let fixture = try fixture(staleLimit: .seconds(60))
    try fixture.consul(consulResponse(entry("a") + "," + standby("b")))
    fixture.probes(["a": 200, "b": 429])
    try fixture.consulFails()
    fixture.clock.advance(by: .seconds(2))
    fixture.probes(["a": 429, "b": 200])
    #expect(fixture.node == "b")
    for _ in 0..<100 {
      fixture.clock.advance(by: .seconds(2))
      fixture.probes(["a": 429, "b": 200])
    }
    #expect(fixture.node == "b")
    for _ in 0..<2 {
      // No node responds any more.
      for second in 0..<60 {
        #expect(fixture.node == "b", "second \(second)")
        fixture.clock.advance(by: .seconds(1))
        fixture.probes([:])
      }
      #expect(fixture.node == nil)
      #expect(fixture.status.state == .expired)
      fixture.clock.advance(by: .seconds(2))
      fixture.probes(["b": 200])
      #expect(fixture.node == "b")
    }
  }

  @Test(
    "While no node responds, Consul confirms only a node that it lists as active",
    arguments: [nil, "true"])
  func unconfirmed(isPartial: String?) throws {
    let fixture = try fixture(staleLimit: .seconds(60))
    try fixture.consul(consulResponse(entry("a") + "," + standby("b")))
    fixture.probes(["a": 200, "b": 429])
    fixture.clock.advance(by: .seconds(30))
    fixture.probes([:])
    var response = consulResponse(standby("a") + "," + entry("b"))
    response.fields["x-consul-results-filtered-by-acls"] = isPartial
    try fixture.consul(response)
    #expect(fixture.node == "a")
    fixture.clock.advance(by: .seconds(30))
    fixture.probes([:])
    #expect(fixture.node == nil)
  }

  @Test("If a target moves to another address, the host there has to respond first")
  func moved() throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("a", address: "10.0.0.1")))
    fixture.probes(["a": 200])
    try fixture.consul(consulResponse(entry("a", address: "10.0.0.1", modifyIndex: 11)))
    #expect(fixture.node == "a")
    let old = try #require(fixture.machine.inventory.prober?.nodes.first?.member.knownEndpoint)
    try fixture.consul(consulResponse(entry("a", address: "10.0.0.2", modifyIndex: 12)))
    fixture.names["a"] = ["10.0.0.2"]
    fixture.clock.advance(by: .seconds(1))
    #expect(fixture.due().filter { $0.query != .consul }.map(\.request.addresses) == [["10.0.0.2"]])
    #expect(fixture.node == nil)
    fixture.machine.handle(
      .success(vaultResponse(200)), of: .probe(.health(old)), now: fixture.clock.now)
    #expect(fixture.node == nil)
    fixture.probes(["a": 200])
    #expect(fixture.node == "a")
  }

  @Test("--verify-target needs https targets and certificates that are verified")
  func impossible() throws {
    let access = try ConsulAccess(address: "a:1", environment: Environment([:]))
    var unverified = OutboundSecurity()
    unverified.verifies = false
    for (rules, security) in [
      (SelectionRules(scheme: .http), OutboundSecurity()), (Self.rules, unverified),
    ] {
      let error = try #require(throws: DiscoveryError.self) {
        try ConsulSettings(
          access: access, rules: rules, verification: ProbeSettings(security: security))
      }
      #expect(error.message.hasPrefix("--verify-target: "))
    }
  }
}
