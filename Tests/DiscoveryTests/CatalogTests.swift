@testable import Discovery
import Redirect
import Testing

@Suite("The instances in Consul's response")
struct CatalogTests {
  /// A list, and the node that is chosen from it without probes.
  private struct Chosen {
    let list: MemberList
    let selection: Selection

    init(_ entries: [ServiceEntry], rules: SelectionRules) {
      list = MemberList(entries, rules: rules)
      selection = Selection(
        nodes: list.members.map {
          Node($0, health: .probesOff)
        }, published: nil)
    }

    var chosen: ActiveNode? {
      if case .publish(let node) = selection.outcome { node } else { nil }
    }
    var candidates: Int { selection.candidates.count }

    /// In the order of the response.
    var claims: [Claim?] {
      list.entries.map { entry in list.members.first { entry.link == .member($0.target) }?.claim }
    }

    var probeable: [Member] {
      var membership = Membership(isRegistry: true, isProbed: true, grace: .zero)
      _ = membership.update(list, hasTarget: false)
      return membership.probeable
    }
  }

  private func select(
    _ entries: [String], _ rules: SelectionRules = SelectionRules()
  ) throws -> Chosen {
    let body = Array("[\(entries.joined(separator: ","))]".utf8)
    return Chosen(try ServiceEntry.list(from: body), rules: rules)
  }

  private static func check(_ id: String, _ status: String, service: String = "vault") -> String {
    #"[{"CheckID":"\#(id)","Status":"\#(status)","ServiceID":"\#(service)"}]"#
  }

  @Test("Of two active nodes the one registered last is chosen, in either order")
  func twoActive() throws {
    let older = entry("a", modifyIndex: 10)
    let newer = entry("b", modifyIndex: 11)
    for entries in [[older, newer], [newer, older]] {
      let selection = try select(entries)
      #expect(selection.chosen?.name == "b")
      #expect(selection.candidates == 2)
    }
    let tie = try select([entry("b"), entry("a")])
    #expect(tie.chosen?.name == "a")
  }

  @Test(
    "A node with any critical check is refused",
    arguments: [
      ("serfHealth", "critical", false), ("_node_maintenance", "critical", false),
      ("_service_maintenance:vault", "critical", false),
      ("vault:10.0.0.1:8200:vault-sealed-check", "critical", false),
      ("serfHealth", "warning", true), ("serfHealth", "passing", true),
    ])
  func critical(id: String, status: String, isChosen: Bool) throws {
    let selection = try select([entry("a", checks: Self.check(id, status, service: ""))])
    #expect((selection.chosen != nil) == isChosen)
    if id.contains("maintenance") {
      let exclusion = try #require(selection.claims[0]?.exclusion)
      #expect(exclusion.reason == .maintenance)
      #expect(exclusion.text.contains(id))
    } else if !isChosen {
      #expect(selection.claims[0]?.unhealthyReason?.contains(id) == true)
    }
  }

  @Test("A check without a status is critical")
  func unknownStatus() throws {
    #expect(try select([entry("a", checks: #"[{"CheckID":"x"}]"#)]).chosen == nil)
  }

  @Test(
    "A node is chosen only if a URL can have its host and port",
    arguments: [
      ("8200", "vault-a", true), ("1", "vault-a", true), ("65535", "vault-a", true),
      ("-1", "vault-a", false), ("0", "vault-a", false), ("65536", "vault-a", false),
      ("8200", "", false), ("8200", "vault a", false), ("8200", "/run/vault.sock", false),
      ("8200", "a@b", false), ("8200", "2001:db8::1", true), ("8200", "a\\r\\nX: y", false),
    ])
  func usable(port: String, host: String, isChosen: Bool) throws {
    let rules = SelectionRules(target: .service)
    let selection = try select([entry("n", address: host, nodeAddress: "", port: port)], rules)
    #expect((selection.chosen != nil) == isChosen)
  }

  @Test("If a node has no usable address, the next one is chosen")
  func fallback() throws {
    let selection = try select([
      entry("new", port: "-1", modifyIndex: 20), entry("old", modifyIndex: 10),
    ])
    #expect(selection.chosen?.name == "old")
    #expect(selection.candidates == 1)
  }

  @Test(
    "Null and missing members count as empty",
    arguments: [
      #"""
      {"Node":{"Node":"a","Address":"10.0.0.1","Meta":null,"TaggedAddresses":null},
       "Service":{"Port":1,"Tags":null,"Meta":null,"TaggedAddresses":null},"Checks":null}
      """#,
      #"{"Node":{"Node":"a","Address":"10.0.0.1"},"Service":{"Port":1},"Unknown":{"x":[1]}}"#,
      #"{"Checks":[],"Service":{"Port":1,"Tags":[],"Locality":null},"Node":{"Node":"a"}}"#,
    ])
  func lenient(text: String) throws {
    let selection = try select([text], SelectionRules(mode: .tag))
    #expect(selection.claims[0]?.standbyReason?.contains("tag active") == true)
  }

  @Test(
    "The target rule decides which address is used",
    arguments: [
      (TargetRule.node, "", "vault-a:8200"), (.ip, "svc", "10.0.0.1:8200"),
      (.service, "svc", "svc:8200"), (.service, "", "10.0.0.1:8200"),
      (.wan, "svc", "198.51.100.1:8200"),
    ])
  func target(rule: TargetRule, address: String, expected: String) throws {
    let selection = try select(
      [entry("vault-a", address: address)], SelectionRules(target: rule))
    #expect(selection.chosen?.target.authority == expected)
  }

  @Test("An IPv6 address stands in brackets", arguments: [TargetRule.ip, .service])
  func brackets(rule: TargetRule) throws {
    let selection = try select(
      [entry("a", nodeAddress: "2001:db8::13")], SelectionRules(target: rule))
    #expect(selection.chosen?.target.authority == "[2001:db8::13]:8200")
  }

  @Test("A service's tagged address and its port are preferred to the node's")
  func tagged() throws {
    let wan = #", "TaggedAddresses":{"wan":{"Address":"203.0.113.5","Port":443}}"#
    let rules = SelectionRules(target: .wan)
    #expect(
      try select([entry("a", more: wan)], rules).chosen?.target.authority == "203.0.113.5:443")
    let lan = #", "TaggedAddresses":{"lan_ipv6":{"Address":"2001:db8::7","Port":8200}}"#
    #expect(
      try select([entry("a", more: lan)], SelectionRules(target: .lan)).chosen?.target.authority
        == "[2001:db8::7]:8200")
    #expect(try select([entry("a")], SelectionRules(target: .lan)).chosen == nil)
  }

  @Test("A named check decides instead of the tag")
  func namedCheck() throws {
    let rules = SelectionRules(mode: .check(id: "up"))
    let selection = try select(
      [
        entry("a", tags: "[]", checks: Self.check("up", "warning")),
        entry("b", tags: "[]", checks: Self.check("up", "passing")),
        entry("c", checks: Self.check("other", "passing")),
      ], rules)
    #expect(selection.chosen?.name == "b")
    #expect(selection.list.entries.map(\.role.rawValue) == ["standby", "active", "standby"])
    #expect(selection.claims[0]?.standbyReason?.contains("warning") == true)
    #expect(selection.claims[2]?.standbyReason?.contains("no check up") == true)
  }

  @Test("The default check of 0.2.0 leaves the decision to the tag, unless a node has it")
  func oldDefaultCheck() throws {
    let rules = SelectionRules(mode: .check(id: "service:vault"))
    #expect(try select([entry("a", tags: "[]"), entry("b")], rules).chosen?.name == "b")
    let checked = entry("a", tags: "[]", checks: Self.check("service:vault", "passing"))
    #expect(try select([checked, entry("b")], rules).chosen?.name == "a")
  }

  @Test("Without a name, all checks of the service must pass, and no node check may be critical")
  func allChecks() throws {
    let rules = SelectionRules(mode: .check(id: nil))
    let both = #"""
      [{"CheckID":"x","Status":"passing","ServiceID":"v"},
       {"CheckID":"y","Status":"warning","ServiceID":"v"}]
      """#
    let node = #"""
      [{"CheckID":"x","Status":"passing","ServiceID":"v"},
       {"CheckID":"serf","Status":"warning","ServiceID":""}]
      """#
    #expect(try select([entry("a", checks: both)], rules).chosen == nil)
    #expect(try select([entry("a", checks: node)], rules).chosen?.name == "a")
    #expect(
      try select([entry("a")], rules).claims[0]?.standbyReason?.contains("no check") == true
    )
  }

  @Test(
    "`auto` uses the check only if no instance has one of Vault's tags",
    arguments: [
      (#"["prod"]"#, "a"), ("null", "a"), (#"["standby"]"#, nil), (#"["initialized"]"#, nil),
      (#"["performance-standby"]"#, nil), (#"["leader"]"#, nil),
    ] as [(String, String?)])
  func auto(tags: String, expected: String?) throws {
    let rules = SelectionRules(mode: .auto(id: nil), activeTag: "leader")
    let selection = try select(
      [
        entry("a", tags: #"["prod"]"#, checks: Self.check("up", "passing")),
        entry("b", tags: tags, checks: Self.check("up", "critical")),
      ], rules)
    #expect(selection.chosen?.name == expected)
  }

  @Test("`auto` uses the tag if Vault's own check is registered, even if no tags are visible")
  func vaultsOwnCheck() throws {
    let own = "vault:10.0.0.1:8200:vault-sealed-check"
    let selection = try select([entry("a", tags: "[]", checks: Self.check(own, "passing"))])
    #expect(selection.chosen == nil)
    #expect(selection.claims[0]?.standbyReason?.contains("tag active") == true)
  }

  @Test("An instance without a required tag belongs to another cluster and is excluded")
  func requiredTags() throws {
    let rules = SelectionRules(requiredTags: ["eu", "primary"])
    let selection = try select(
      [
        entry("a", tags: #"["active","primary"]"#, modifyIndex: 99),
        entry("b", tags: #"["active","primary","eu"]"#),
      ], rules)
    #expect(selection.chosen?.name == "b")
    let exclusion = try #require(selection.claims[0]?.exclusion)
    #expect(exclusion.reason == .requiredTag)
    #expect(exclusion.text.contains("tag eu"))
    #expect(selection.probeable.map(\.node.name) == ["b"])
  }

  @Test("An overlong address from Consul is not stored whole")
  func longAddress() throws {
    let long = String(repeating: "a", count: 9000)
    let member = try #require(
      try select([entry("a", address: long)], SelectionRules()).probeable.first)
    #expect("\(member)".count < long.count)
  }

  @Test("If a target is registered twice, only the better registration counts")
  func twice() throws {
    let rules = SelectionRules(target: .service)
    let selection = try select(
      [
        entry("old", tags: #"["standby"]"#, address: "10.0.0.9", modifyIndex: 99),
        entry("new", address: "10.0.0.9"),
      ], rules)
    #expect(selection.probeable.map(\.node.name) == ["new"])
    #expect(selection.chosen?.name == "new")
  }

  @Test("The union of ACL-filtered responses obeys the instance limit")
  func union() throws {
    let fixture = try MachineFixture.consul(rules: SelectionRules(scheme: .https), verifies: true)
    // The second response crosses the limit, and the third adds to a full list.
    let half = ServiceEntry.instancesMax / 2
    for (round, count) in [half, half + 2, 2].enumerated() {
      let names = (0..<count).map { "vault-\(round)-\($0)" }
      let checks = #"[{"CheckID":"a","Status":"passing"}]"#
      let entries = names.map { entry($0, checks: checks) }.joined(separator: ",")
      var response = consulResponse(entries, index: "\(7 + round)")
      response.fields["x-consul-results-filtered-by-acls"] = "true"
      try fixture.consul(response)
    }
    let membership = fixture.machine.inventory.membership
    #expect(membership.list?.entries.count == ServiceEntry.instancesMax)
    // Checks can be long, so only a summary is kept.
    #expect(membership.list?.entries.allSatisfy { $0.checks == "1 passing" } == true)
    #expect(membership.probeable.count == ServiceEntry.instancesMax)
    #expect(
      membership.probeable.first?.node.name.hasPrefix("vault-2-") == true)
  }

  @Test("A body that is not a list of instances is an error, and never an empty list")
  func bodies() throws {
    let deep = String(repeating: "[", count: 10_000) + String(repeating: "]", count: 10_000)
    let zeros = String(repeating: "0", count: 199)
    let many = [String](repeating: #"{"Node":{},"Service":{}}"#, count: 1001)
    let wrong: [(String, ServiceEntryError)] = [
      ("[\(many.joined(separator: ","))]", .tooMany(1001)),
      ("", .notJSON), ("ACL not found", .notJSON), ("[", .notJSON), ("{}", .notEntries),
      (#"[{"Node":{},"Service":{"Port":"8200"}}]"#, .notEntries), ("[1]", .notEntries),
      (deep, .nestedTooDeep), (#"[{"Service":{}}]"#, .notEntries),
      // Foundation's decoder ends the process with each of these.
      (#"[{"Node":{},"Service":{"Port":0.\#(zeros)1e216}}]"#, .notJSON),
      (#"[{"Node":{},"Service":{"Port":1\#(zeros)e-182}}]"#, .notJSON),
      ("[\0", .notJSON),
    ]
    for (text, expected) in wrong {
      #expect(throws: expected) { try ServiceEntry.list(from: Array(text.utf8)) }
    }
    let tags = [String](repeating: #""a""#, count: 501).joined(separator: ",")
    #expect(throws: ServiceEntryError.notEntries) {
      try ServiceEntry.list(from: Array(#"[{"Node":{},"Service":{"Tags":[\#(tags)]}}]"#.utf8))
    }
    // Comparing a long run of combining marks takes Swift minutes.
    let marks = #"[{"Node":{"Node":"a\u0301é\ud83d\ude00\u007a\n"},"Service":{}}]"#
    #expect(try ServiceEntry.list(from: Array(marks.utf8)).map(\.nodeName) == ["a?é??z\n"])
    let brackets = String(repeating: #"[\""#, count: JSONLimits.nestingMax)
    let entry = #"[{"Node":{"Node":"\#(brackets)"},"Service":{}}]"#
    #expect(throws: Never.self) { try ServiceEntry.list(from: Array(entry.utf8)) }
    #expect(throws: Never.self) { try ServiceEntry.list(from: Array("[]\n".utf8)) }
  }
}

extension Claim {
  fileprivate var standbyReason: String? {
    if case .standby(let reason) = self { reason } else { nil }
  }

  fileprivate var unhealthyReason: String? {
    if case .unhealthy(let reason) = self { reason } else { nil }
  }
}
