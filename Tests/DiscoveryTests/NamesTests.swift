@testable import Discovery
import Redirect
import Sys
import TestSupport
import Testing

@Suite("Names in --vault-addr and their addresses")
struct NamesTests {
  private static let name = "vault.example.com"

  /// One name and its lookups.
  private struct Fixture {
    var dns: DNSCache
    private let urls: [RedirectTarget]
    private let template: TargetTemplate?
    var names: NameTable { NameTable(urls: urls, template: template, dns: dns) }
    var now = MonotonicTime.seconds(100)

    let logged = LogCapture()

    init(_ urls: String..., template: String? = nil) throws {
      let context = SourceContext(
        log: DiscoveryLog(logged.log, time: ManualClock().source), metrics: DiscoveryMetrics(),
        userAgent: "", random: { 0.5 })
      self.urls = try (urls.isEmpty ? ["https://\(name):8200"] : urls).map {
        try VaultAddress($0).target
      }
      self.template = try template.map { try TargetTemplate($0) }
      dns = DNSCache(wantsNames: template != nil, context)
      dns.replace(dialed: Set(names.hosts), others: [], reported: Set(names.hosts))
    }

    /// Waits until a lookup is due and responds to it with these addresses and their names. An empty
    /// list is a failure. Returns the lines that this logs.
    @discardableResult
    mutating func find(_ list: [(String, String?)]) throws -> [String] {
      now = max(now, try #require(dns.nextAt))
      let query = try #require(dns.due(now: now).first)
      let found = try list.map { host, name in
        ResolvedAddress(address: try #require(SocketAddress(numeric: host, port: 0)), name: name)
      }
      let failure = OutboundFailure(kind: .unresolved, reason: "no response")
      let before = logged.lines.count
      dns.update(found.isEmpty ? .failure(failure) : .success(found), of: query.host, now: now)
      return logged.lines[before...].map { String($0.split(separator: " msg=")[0]) }
    }

    @discardableResult
    mutating func find(_ hosts: String...) throws -> [String] {
      try find(hosts.map { ($0, nil) })
    }

    var targets: [String] { names.members.map(\.node.target.host) }

    /// The addresses at which each node is probed.
    var addresses: [[String]] {
      names.members.map { member in
        if case .known(let endpoint) = member.endpoint { endpoint.addresses } else { [] }
      }
    }
  }

  @Test("A name that is gone loses its address only to another name")
  func takenOver() throws {
    var fixture = try Fixture("https://a:8200", "https://b:8200")
    func resolve(_ host: String, _ address: UInt32?) {
      let query = DNSQuery(host: host, wantsNames: false)
      let found = address.map {
        ResolvedAddress(address: SocketAddress(ipv4: $0, port: 0), name: nil)
      }
      let response = found.map { .success([$0]) } ?? query.failure("no such name")
      fixture.now = fixture.now + .seconds(1)
      fixture.dns.update(response, of: query.host, now: fixture.now)
    }
    resolve("a", 0x0A00_0001)
    resolve("b", 0x0A00_0002)
    resolve("a", nil)
    #expect(fixture.addresses == [["10.0.0.1"], ["10.0.0.2"]])
    resolve("b", 0x0A00_0001)
    #expect(fixture.addresses == [[], ["10.0.0.1"]])
  }

  @Test("An IP address is not looked up", arguments: ["10.0.0.1", "[2001:db8::1]"])
  func literal(host: String) throws {
    let fixture = try Fixture("https://\(host):8200")
    #expect(fixture.dns.nextAt == nil)
    #expect(fixture.names.isComplete)
    #expect(fixture.names.members.map(\.node.target.authority) == ["\(host):8200"])
  }

  @Test("No node is probed before its name was looked up")
  func first() throws {
    let fixture = try Fixture()
    #expect(fixture.names.members.map(\.endpoint) == [.unresolved(nil)])
    #expect(!fixture.names.isComplete)
  }

  @Test("A name with one address, or one of each family, stands for one node")
  func single() throws {
    var fixture = try Fixture()
    try fixture.find("10.0.0.1")
    #expect(fixture.targets == [Self.name])
    #expect(fixture.addresses == [["10.0.0.1"]])
    try fixture.find("2001:db8::1", "10.0.0.1")
    #expect(fixture.targets == [Self.name])
    #expect(fixture.addresses == [["2001:db8::1", "10.0.0.1"]])
    // The node has moved.
    try fixture.find("10.0.0.2")
    #expect(fixture.targets == [Self.name])
    #expect(fixture.addresses == [["10.0.0.2"]])
  }

  @Test(
    "A name with several addresses of one family stands for a node at each of them",
    arguments: [
      (["10.0.0.1", "10.0.0.2"], ["10.0.0.1", "10.0.0.2"]),
      (["2001:db8::1", "2001:db8::2", "10.0.0.1", "10.0.0.2"], ["2001:db8::1", "2001:db8::2"]),
      (["2001:db8::1", "10.0.0.1", "10.0.0.2"], ["10.0.0.1", "10.0.0.2"]),
    ])
  func several(found: [String], targets: [String]) throws {
    var fixture = try Fixture()
    try fixture.find(found.map { ($0, nil) })
    #expect(fixture.targets == targets)
    #expect(fixture.addresses == targets.map { [$0] })
  }

  @Test("Addresses that a response leaves out are still probed for a minute")
  func partialResponses() throws {
    var fixture = try Fixture()
    try fixture.find("10.0.0.1", "10.0.0.2")
    let start = fixture.now
    try fixture.find("10.0.0.3", "10.0.0.4")
    #expect(Set(fixture.targets) == ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"])
    while fixture.now < start + ResolvedName.retention { try fixture.find("10.0.0.3", "10.0.0.4") }
    #expect(Set(fixture.targets) == ["10.0.0.3", "10.0.0.4"])
  }

  @Test("Addresses that alternate are several nodes; after a minute with one it is one node again")
  func roundRobin() throws {
    var fixture = try Fixture()
    try fixture.find("10.0.0.1")
    try fixture.find("10.0.0.2")
    #expect(fixture.targets == [Self.name])
    // An address that returns once counts as a node that has moved back.
    try fixture.find("10.0.0.1")
    #expect(fixture.targets == [Self.name])
    #expect(fixture.addresses == [["10.0.0.1"]])
    try fixture.find("10.0.0.2")
    #expect(Set(fixture.targets) == ["10.0.0.1", "10.0.0.2"])
    // From now on, only this address comes back.
    let start = fixture.now
    while fixture.now < start + ResolvedName.retention { try fixture.find("10.0.0.2") }
    #expect(fixture.targets == [Self.name])
    #expect(fixture.addresses == [["10.0.0.2"]])
  }

  @Test("Known addresses stay while lookups fail, and each change is reported once")
  func failure() throws {
    var fixture = try Fixture()
    #expect(try fixture.find() == ["warning dns_failed name=\(Self.name) reason=no response"])
    #expect(fixture.names.members.map(\.endpoint) == [.unresolved("no response")])
    #expect(fixture.names.isComplete)
    #expect(try fixture.find() == [])
    let found = [
      "warning dns_recovered name=\(Self.name)",
      "info dns_changed addresses=10.0.0.1 name=\(Self.name)",
    ]
    #expect(try fixture.find("10.0.0.1") == found)
    #expect(try fixture.find("10.0.0.1") == [])
    for _ in 0..<20 { try fixture.find() }
    #expect(fixture.addresses == [["10.0.0.1"]])
  }

  @Test(
    "Lookups: every 10 s, every 1 s until found, 1 s after a node fails, at once on a signal"
  )
  func pace() throws {
    var fixture = try Fixture()
    #expect(fixture.dns.nextAt == .zero)
    try fixture.find()
    #expect(fixture.dns.nextAt == fixture.now + .seconds(1))
    try fixture.find("10.0.0.1")
    #expect(fixture.dns.nextAt == fixture.now + .seconds(10))
    guard case .known(let endpoint) = fixture.names.members[0].endpoint else {
      Issue.record("the node has no address")
      return
    }
    let failed = ProbeOutcome(
      endpoint: endpoint,
      report: HealthReport(.failure(OutboundFailure(kind: .refused, reason: ""))), current: endpoint
    )
    _ = fixture.dns.observe(failed, now: fixture.now)
    #expect(fixture.dns.nextAt == fixture.now + .seconds(1))
    fixture.now = fixture.now + .seconds(5)
    _ = fixture.dns.observe(failed, now: fixture.now)
    #expect(fixture.dns.nextAt == fixture.now + .seconds(1) - .seconds(5))
    try fixture.find("10.0.0.1")
    fixture.dns.resolveAll()
    #expect(fixture.dns.nextAt == .zero)
    // If a lookup is open, another one follows it.
    let query = try #require(fixture.dns.due(now: fixture.now).first)
    #expect(fixture.dns.nextAt == nil)
    fixture.dns.resolveAll()
    let failure = OutboundFailure(kind: .unresolved, reason: "no response")
    fixture.dns.update(.failure(failure), of: query.host, now: fixture.now)
    #expect(fixture.dns.nextAt == .zero)
  }

  @Test("In a template, {node} is the first label of the address's name in reverse DNS")
  func template() throws {
    var fixture = try Fixture(template: "https://{node}.example.org:{port}")
    try fixture.find([
      ("10.0.0.1", "vault-0.internal"), ("10.0.0.2", nil), ("10.0.0.3", "vault-0"),
      ("10.0.0.4", "-/@"),
    ])
    #expect(fixture.targets == ["vault-0.example.org", "10.0.0.2", "10.0.0.3", "10.0.0.4"])
    let reasons = fixture.names.members.map(\.claim.exclusion?.text)
    try #require(reasons.count == 4)
    #expect(reasons[0] == nil)
    #expect(reasons[1]?.contains("reverse DNS") == true)
    #expect(reasons[2]?.contains("https://10.0.0.1:8200") == true)
    #expect(reasons[3]?.hasPrefix("--target-template") == true)
    // If reverse DNS fails once, the address keeps its known name.
    try fixture.find([("10.0.0.1", nil), ("10.0.0.2", "vault-1.internal")])
    #expect(fixture.targets.prefix(2) == ["vault-0.example.org", "vault-1.example.org"])
  }

  @Test(
    "A template for a name with one address",
    arguments: [
      ("https://vault-0.internal:8200", "https://{node}.example.org:{port}", "vault-0.example.org"),
      ("https://vault-0.internal:8200", "http://{ip}:80", "10.0.0.1"),
      ("https://vault-0.internal:8200", "https://{address}.org", "vault-0.internal.org"),
    ])
  func templateOfOne(address: String, template: String, host: String) throws {
    var fixture = try Fixture(address, template: template)
    try fixture.find([("10.0.0.1", "other")])
    #expect(fixture.targets == [host])
    #expect(fixture.names.members[0].claim.exclusion == nil)
  }

  @Test("When a name gets more addresses, clients are sent to the active node's own address")
  func renamed() throws {
    let fixture = try MachineFixture.probes(["vault"])
    fixture.probes(["vault": 200])
    #expect(fixture.cell.load().node?.target.host == "vault")
    fixture.names["vault"] = ["192.0.2.1", "192.0.2.2"]
    fixture.clock.advance(by: .seconds(13))
    fixture.lookUp()
    #expect(fixture.cell.load().node?.target.host == "192.0.2.1")
    #expect(fixture.machine.probedHosts.count == 2)
  }

  @Test("A node at a name's new address is published only after its own response")
  func moved() throws {
    let fixture = try MachineFixture.probes(["vault"])
    fixture.probes(["vault": 200])
    let old = fixture.health(of: 0)
    _ = fixture.due()
    fixture.names["vault"] = ["192.0.2.9"]
    fixture.clock.advance(by: .seconds(13))
    fixture.lookUp()
    #expect(fixture.node == nil)
    // A response from the old address does not count for the new one.
    fixture.machine.handle(.success(vaultResponse(200)), of: old, now: fixture.clock.now)
    #expect(fixture.node == nil)
    fixture.probe(0, 200)
    #expect(fixture.cell.load().node?.target.host == "vault")
  }

  @Test("An active node that was removed from DNS yields to one that is in DNS")
  func replaced() throws {
    let fixture = try MachineFixture.probes(["vault"])
    fixture.names["vault"] = ["192.0.2.1", "192.0.2.2"]
    fixture.clock.advance(by: .seconds(13))
    for _ in 0..<2 { fixture.probes(["vault": 200]) }
    let old = fixture.cell.load().node?.target.host
    fixture.names["vault"] = ["192.0.2.8", "192.0.2.9"]
    for second in 0..<80 {
      fixture.clock.advance(by: .seconds(1))
      fixture.probes(["vault": 200])
      if second < 40 { #expect(fixture.cell.load().node?.target.host == old) }
    }
    #expect(["192.0.2.8", "192.0.2.9"].contains(fixture.cell.load().node?.target.host))
  }

  @Test("A name with many addresses does not displace others, and drops those without Vault")
  func fairShare() throws {
    let fixture = try MachineFixture.probes(["many", "other"])
    let first = (1...40).map { "192.0.2.\($0)" }
    fixture.names = ["many": first, "other": ["198.51.100.1"]]
    fixture.clock.advance(by: .seconds(13))
    fixture.lookUp()
    let hosts = { fixture.machine.probedHosts }
    #expect(hosts().prefix(3) == ["192.0.2.1", "other", "192.0.2.2"])
    fixture.names["many"] = ["203.0.113.1", "203.0.113.2"]
    fixture.probes(["many": 404, "other": 200])
    fixture.clock.advance(by: .seconds(13))
    fixture.lookUp()
    #expect(Set(hosts()) == ["other", "203.0.113.1", "203.0.113.2"])
  }

  @Test("Two names that lead to the same nodes, in changing order, keep the published one")
  func shared() throws {
    let fixture = try MachineFixture.probes(["one", "two"])
    var list = ["192.0.2.1", "192.0.2.2"]
    for _ in 0..<3 {
      fixture.names = ["one": list, "two": list.reversed()]
      fixture.clock.advance(by: .seconds(13))
      fixture.probes(["one": 200])
      #expect(fixture.node == "https://192.0.2.1:8200")
      list.reverse()
    }
  }

  @Test("Only a limited number of addresses in a response is used")
  func many() throws {
    var fixture = try Fixture()
    try fixture.find((0..<300).map { ("10.0.\($0 / 250).\($0 % 250)", nil) })
    var nodes = Prober(interval: .seconds(1))
    nodes.replace(fixture.names.members)
    #expect(nodes.nodes.count == Prober.nodesMax)
  }

  @Test(
    "Connections go to the known addresses, and TLS uses the name",
    arguments: [
      ([], nil, nil), (["10.0.0.1"], "10.0.0.1:8200", nil),
      (["2001:db8::1"], "[2001:db8::1]:8200", nil),
      (
        ["2001:db8::1", "10.0.0.1"], "at-2001-db8--1_10-0-0-1.invalid:8200",
        "+at-2001-db8--1_10-0-0-1.invalid:8200:[2001:db8::1],10.0.0.1"
      ),
    ] as [([String], String?, String?)])
  func pinned(addresses: [String], connectsTo: String?, resolves: String?) {
    let request = OutboundRequest(
      usesTLS: true, host: Self.name, port: 8200, addresses: addresses, path: "/", timeout: .zero,
      connectTimeout: .zero, bodyBytesMax: 0, security: OutboundSecurity())
    #expect(request.urlByServerName == "https://\(Self.name):8200/")
    #expect(request.connectsTo == connectsTo)
    #expect(request.pinnedAddresses == resolves)
  }
}
