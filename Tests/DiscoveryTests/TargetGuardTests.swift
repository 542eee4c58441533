@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Where clients may be sent")
struct TargetGuardTests {
  @Test(
    "Patterns of --allow-target",
    arguments: [
      ("10.0.*.*", "10.0.1.2", true), ("10.0.*.*", "10.0.example.com", false),
      ("*.vault.example.com", "a.vault.example.com", true),
      ("*.vault.example.com", "A.VAULT.example.COM", true),
      ("*.vault.example.com", "vault.example.com", false),
      ("*.vault.example.com", "a.vault.example.com.evil.org", false),
      ("*.vault.example.com", "a.b.vault.example.com", false),
      ("*.*.example.com", "a.vault.example.com", true), ("*.*.example.com", "a.example.com", false),
      ("vault-*.example.com", "vault-.example.com", true),
      ("vault?example.com", "vault.example.com", false),
      ("*", "a.b", false), ("*.x*", "a.b.x1", false), ("*a*b.c", "a1b2a3b.c", true),
      ("vault-?", "vault-a", true), ("vault-?", "vault-10", false), ("vault-?", "vault-", false),
      ("vault-a", "vault-a", true), ("vault-a", "vault-aa", false), ("*", "anything", true),
      ("*a*b", "xaxxb", true), ("*a*b", "xbxa", false), ("10.0.0.0/8", "10.1.2.3", true),
      ("10.0.0.0/8", "11.1.2.3", false), ("10.0.0.0/8", "10.example.com", false),
      ("10.0.0.7", "10.0.0.7", true), ("2001:db8::/32", "2001:db8::1", true),
      ("2001:db8::/32", "2001:db9::1", false), ("10.*", "10.0.0.1", false),
      ("10.*.*.*", "10.0.0.1", true),
    ])
  func patterns(pattern: String, host: String, matches: Bool) throws {
    #expect(try TargetPattern(pattern).matches(host) == matches)
  }

  @Test(
    "Invalid patterns",
    arguments: ["", "10.0.0.0/33", "a/b", "https://a", "a b", "[::1]x", "a,b"])
  func badPatterns(text: String) throws {
    let error = try #require(throws: DiscoveryError.self) { try TargetPattern(text) }
    #expect(error.message.hasPrefix("--allow-target: "))
  }

  @Test("A pattern with many stars is matched in a short time")
  func stars() throws {
    let pattern = try TargetPattern(String(repeating: "*a", count: 120) + "b")
    #expect(!pattern.matches(String(repeating: "a", count: 253)))
  }

  @Test(
    "A name that was looked up is checked by its addresses",
    arguments: [
      ("10.0.0.9", ["10.0.0.9"], true), ("10.0.0.9", ["10.0.0.8", "10.0.0.9"], true),
      // This machine's name leads to another of its addresses, where Vault may listen.
      ("10.0.0.9", ["10.0.0.8"], false),
      // This machine's /etc/hosts gives its name a loopback address, which other machines do not
      // see.
      ("10.0.0.9", ["127.0.1.1"], true), ("0.0.0.0", ["127.0.1.1"], true),
      ("0.0.0.0", ["10.0.0.9"], true), ("0.0.0.0", ["10.0.0.7"], false),
      ("127.0.0.1", ["127.0.0.1"], true), ("127.0.0.1", ["10.0.0.9"], false),
      ("::", ["2001:db8::9"], true),
    ])
  func found(listener: String, addresses: [String], isOurs: Bool) throws {
    var targets = TargetGuard(
      listeners: [try #require(SocketAddress(numeric: listener, port: 8200))],
      localHosts: ["me.example.com", "10.0.0.9", "2001:db8::9"])
    let target = try #require(
      RedirectTarget(scheme: .https, host: "me.example.com", port: 8200))
    #expect(targets.wantsAddresses(of: target))
    targets.found["me.example.com"] = addresses.compactMap { SocketAddress(numeric: $0, port: 0) }
    #expect((targets.rejection(of: target) != nil) == isOurs)
  }

  @Test("A name is looked up only if its port is that of a listener")
  func wants() throws {
    let targets = TargetGuard(
      listeners: [try #require(SocketAddress(numeric: "10.0.0.9", port: 8200))])
    for (host, port, wants) in [
      ("a.example.com", 8200, true), ("a.example.com", 8201, false), ("10.0.0.9", 8200, false),
    ] as [(String, UInt16, Bool)] {
      let target = try #require(RedirectTarget(scheme: .https, host: host, port: port))
      #expect(targets.wantsAddresses(of: target) == wants)
    }
  }

  @Test(
    "Targets that are this redirector's own listeners",
    arguments: [
      ("10.0.0.1", "10.0.0.1", UInt16(8200), true), ("10.0.0.1", "10.0.0.2", 8200, false),
      ("10.0.0.1", "10.0.0.1", 8201, false), ("0.0.0.0", "10.0.0.9", 8200, true),
      ("0.0.0.0", "10.0.0.8", 8200, false), ("::", "127.0.0.1", 8200, true),
      ("::", "me.example.com", 8200, true), ("::", "ME.example.com", 8200, true),
      ("::", "localhost", 8200, true), ("::", "you.example.com", 8200, false),
      ("::", "me.example.com", 443, false), ("127.0.0.1", "me.example.com", 8200, false),
      ("127.0.0.1", "localhost", 8200, true), ("::1", "localhost", 8200, true),
      ("10.0.0.9", "me.example.com", 8200, true), ("10.0.0.9", "localhost", 8200, false),
    ])
  func listeners(listener: String, host: String, port: UInt16, isOurs: Bool) throws {
    let targets = TargetGuard(
      listeners: [try #require(SocketAddress(numeric: listener, port: 8200))],
      localHosts: ["me.example.com", "10.0.0.9"])
    let target = try #require(RedirectTarget(scheme: .https, host: host, port: port))
    #expect((targets.rejection(of: target) != nil) == isOurs)
  }

  @Test("This machine has a name and a loopback address")
  func localHosts() {
    let hosts = LocalHosts.current()
    #expect(hosts.names.contains("127.0.0.1"))
    #expect(hosts.names.count > 1)
    #expect(hosts.failure == nil)
  }

  @Test(
    "A target is given up when its address becomes this machine's own", arguments: [false, true])
  func moved(verifies: Bool) throws {
    let listener = try #require(SocketAddress(numeric: "0.0.0.0", port: 8200))
    let fixture = try MachineFixture.consul(
      rules: SelectionRules(target: .ip, scheme: .https),
      targets: TargetGuard(listeners: [listener]), verifies: verifies)
    let response = consulResponse(entry("vault-a", nodeAddress: "10.0.0.7"))
    try fixture.consul(response)
    fixture.probes(["10.0.0.7": 200])
    #expect(fixture.node == "vault-a")
    fixture.machine.setLocalHosts(["10.0.0.8"], now: fixture.clock.now)
    #expect(fixture.node == "vault-a")
    fixture.machine.setLocalHosts(["10.0.0.7", "10.0.0.8"], now: fixture.clock.now)
    #expect(fixture.node == nil)
    try fixture.consul(response)
    #expect(fixture.node == nil)
    fixture.machine.setLocalHosts(["10.0.0.8"], now: fixture.clock.now)
    try fixture.consul(response)
    fixture.probes(["10.0.0.7": 200])
    #expect(fixture.node == "vault-a")
  }

  private func fixture() throws -> MachineFixture {
    try MachineFixture.consul(targets: TargetGuard(allowed: [try TargetPattern("vault-*")]))
  }

  @Test("If a target is refused, the next node is chosen; the refusal is logged once and counted")
  func next() throws {
    let fixture = try fixture()
    let evil = entry("evil", modifyIndex: 99)
    for _ in 0..<3 { try fixture.consul(consulResponse(evil + "," + entry("vault-a"))) }
    #expect(fixture.node == "vault-a")
    let lines = fixture.logged.lines(containing: "target_refused")
    try #require(lines.count == 1)
    #expect(lines[0].contains("evil:8200"))
    #expect(lines[0].contains("--allow-target"))
    fixture.metrics.update { #expect($0.refusedTargets == 1) }
  }

  @Test(
    "If the new active node is refused, the old one stays until it is no longer active")
  func last() throws {
    let fixture = try fixture()
    let evil = entry("evil", modifyIndex: 99)
    try fixture.consul(consulResponse(entry("vault-a")))
    try fixture.consul(consulResponse(evil + "," + entry("vault-a")))
    #expect(fixture.node == "vault-a")
    try fixture.consul(consulResponse(evil + "," + entry("vault-a", tags: #"["standby"]"#)))
    #expect(fixture.node == nil)
    let reason = try #require(fixture.status.nodes.first?.reason)
    #expect(reason.contains("evil:8200"))
    #expect(reason.contains("--allow-target"))
  }

  @Test(
    "If the new active node is refused, an old one that is dead or gone does not stay",
    arguments: [#"[{"CheckID":"serfHealth","Status":"critical"}]"#, nil] as [String?])
  func lastButDead(checks: String?) throws {
    let fixture = try fixture()
    let evil = entry("evil", modifyIndex: 99)
    try fixture.consul(consulResponse(entry("vault-a")))
    let old = checks.map { "," + entry("vault-a", checks: $0) } ?? ""
    try fixture.consul(consulResponse(evil + old))
    fixture.clock.advance(by: .seconds(5))
    _ = fixture.due()
    #expect(fixture.node == nil)
  }

  @Test("A probed node that is refused is never published")
  func probed() throws {
    let address = try VaultAddress("https://127.0.0.1:8200")
    let source = try NodeURLs([address], probes: ProbeSettings(security: OutboundSecurity()))
    let listener = try #require(SocketAddress(numeric: "::", port: 8200))
    let fixture = MachineFixture(
      DiscoveryConfiguration(
        source: .nodes(source), targets: TargetGuard(listeners: [listener]), version: "1"))
    fixture.probes(["127.0.0.1": 200])
    #expect(fixture.node == nil)
    let lines = fixture.logged.lines(containing: "own listener")
    #expect(lines.map { $0.split(separator: " ")[1] } == ["target_refused", "no_active_node"])
  }
}
