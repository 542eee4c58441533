@testable import Discovery
import Redirect
import Testing

@Suite("A node that is registered twice in Consul")
struct DuplicatesTests {
  /// Which of a node's two registrations is newer, and which comes first in the response.
  struct Order {
    let isDefinitionNewer: Bool
    let isDefinitionFirst: Bool
  }

  static let orders = [true, false].flatMap { isNewer in
    [true, false].map { Order(isDefinitionNewer: isNewer, isDefinitionFirst: $0) }
  }

  /// A Vault node with its own registration, and a hand-written service definition.
  struct Host {
    let name: String
    var tag = "standby"
    /// The status of each check, by its ID.
    var ownChecks = [sealCheck: "passing"]
    var definitionChecks = ["api": "warning"]
    var definitionAddress = ""
    var definitionPort = "8200"

    static let sealCheck = "vault:8200:vault-sealed-check"

    static func leader(_ name: String) -> Host {
      Host(name: name, tag: "active", definitionChecks: ["api": "passing"])
    }

    func instances(_ order: Order) -> [String] {
      let ip = "2001:db8::\(name)"
      let own = entry(
        name, tags: #"["\#(tag)"]"#, address: "\(name).example.com", nodeAddress: ip,
        modifyIndex: 20, checks: Self.json(ownChecks))
      let definition = entry(
        name, tags: #"["secrets"]"#, address: definitionAddress, nodeAddress: ip,
        port: definitionPort, modifyIndex: order.isDefinitionNewer ? 30 : 10,
        checks: Self.json(definitionChecks))
      return order.isDefinitionFirst ? [definition, own] : [own, definition]
    }

    private static func json(_ checks: [String: String]) -> String {
      let objects = checks.map { id, status in
        let output = id == sealCheck && status == "critical" ? "Vault Sealed" : ""
        return #"{"CheckID":"\#(id)","Status":"\#(status)","ServiceID":"v","Output":"\#(output)"}"#
      }
      return "[\(objects.joined(separator: ","))]"
    }
  }

  let healthy = [Host.leader("a"), Host(name: "b"), Host(name: "c")]

  /// - Parameter probes: each host's health status; nil without probes.
  private func discover(
    _ instances: [String], _ rules: SelectionRules = SelectionRules(),
    probes: [String: Int]? = nil
  ) throws -> MachineFixture {
    var rules = rules
    rules.scheme = .https
    let fixture = try MachineFixture.consul(rules: rules, verifies: probes != nil)
    try fixture.consul(consulResponse(instances.joined(separator: ",")))
    if let probes { fixture.settle(probes) }
    return fixture
  }

  @Test(
    arguments: orders, [SelectionMode.auto(id: nil), .auto(id: "api"), .tag, .check(id: "api")])
  func threeNodesCountAsThree(order: Order, mode: SelectionMode) throws {
    let statuses = [
      "a": 200, "b": 429, "c": 429, "2001:db8::a": 200, "2001:db8::b": 429, "2001:db8::c": 429,
    ]
    for target in [TargetRule.node, .ip] {
      for probes in [nil, statuses] {
        let rules = SelectionRules(mode: mode, target: target)
        let fixture = try discover(healthy.instances(order), rules, probes: probes)
        #expect(fixture.node == "a")
        #expect(fixture.states == [.active, .standby, .standby])
      }
    }
  }

  @Test(arguments: orders, [["api": "critical"], [:]])
  func theDefinitionsCheckIsIgnoredWhereTheTagDecides(order: Order, checks: [String: String]) throws
  {
    var hosts = healthy
    for index in hosts.indices { hosts[index].definitionChecks = checks }
    for mode in [SelectionMode.auto(id: nil), .check(id: "service:vault")] {
      let fixture = try discover(hosts.instances(order), SelectionRules(mode: mode))
      #expect(fixture.node == "a")
      #expect(fixture.states == [.active, .standby, .standby])
    }
  }

  @Test(arguments: orders, [["api": "critical"], ["api": "warning"], [:]])
  func aSealedStandbyIsSealed(order: Order, checks: [String: String]) throws {
    var hosts = healthy
    hosts[2].ownChecks = [Host.sealCheck: "critical"]
    hosts[2].definitionChecks = checks
    #expect(try discover(hosts.instances(order)).states == [.active, .standby, .sealed])
  }

  @Test(arguments: orders)
  func aNamedCheckCountsEvenIfItIsCritical(order: Order) throws {
    var hosts = healthy
    hosts[2].definitionChecks = ["api": "critical"]
    let fixture = try discover(hosts.instances(order), SelectionRules(mode: .check(id: "api")))
    #expect(fixture.states == [.active, .standby, .critical])
  }

  @Test(arguments: orders)
  func aRequiredTagOfTheDefinitionOutlastsAnElection(order: Order) throws {
    let fixture = try discover(
      healthy.instances(order), SelectionRules(requiredTags: ["secrets"]),
      probes: ["a": 200, "b": 429, "c": 429])
    #expect(fixture.node == "a")

    let elected = [Host(name: "a"), .leader("b"), Host(name: "c")]
    let retagged = Order(isDefinitionNewer: false, isDefinitionFirst: order.isDefinitionFirst)
    try fixture.consul(
      consulResponse(elected.instances(retagged).joined(separator: ","), index: "8"))
    fixture.settle(["a": 429, "b": 200, "c": 429])
    #expect(fixture.node == "b")
    #expect(fixture.states == [.standby, .active, .standby])
  }

  @Test(arguments: orders)
  func anActiveClaimPrecedesVaultsOwnCheck(order: Order) throws {
    let fixture = try discover(
      Host(name: "a").instances(order), SelectionRules(activeTag: "secrets"))
    #expect(fixture.node == "a")
    #expect(fixture.states == [.active])
  }

  @Test func theNewerOfTwoEqualInstancesIsKept() throws {
    let older = entry("a", tags: #"["standby"]"#, modifyIndex: 1)
    let newer = entry("a", tags: #"["performance-standby"]"#, modifyIndex: 2)
    #expect(try discover([older, newer]).states == [.performanceStandby])
    #expect(try discover([newer, older]).states == [.performanceStandby])
  }

  // MARK: Limits

  @Test(arguments: orders)
  func aSecondTargetMayBeTheOnlyOneThatWorks(order: Order) throws {
    var host = Host.leader("a")
    let rules = SelectionRules(target: .service)
    let fixture = try discover(host.instances(order), rules, probes: ["2001:db8::a": 200])
    #expect(fixture.cell.load().node?.target.host == "2001:db8::a")
    #expect(fixture.states.count == 2)

    host.definitionAddress = "a.example.com"
    #expect(try discover(host.instances(order), rules).states == [.active])
  }

  @Test(arguments: orders)
  func nothingIsMergedIfAnUnnamedCheckDecides(order: Order) throws {
    let fixture = try discover(healthy.instances(order), SelectionRules(mode: .check(id: nil)))
    #expect(fixture.states.count == 6)
    if order.isDefinitionNewer { #expect(fixture.node == "a") }
    // Without Vault's own registration, that is also what `auto` means.
    #expect(try discover([entry("a", tags: "[]"), entry("a", tags: "[]")]).states.count == 2)
  }

  @Test func nodesBehindOneAgentKeepTheirRowsAndTheirHint() throws {
    let fixture = try discover([
      entry("agent", address: "a"), entry("agent", tags: #"["standby"]"#, address: "b"),
      entry("agent", tags: #"["secrets"]"#),
    ])
    #expect(fixture.states == [.active, .standby, .unknown])
    #expect(fixture.status.nodes[1].reason?.hasSuffix("use --target service") == true)
  }

  @Test func nodesWithALoadBalancerAsTheirAddressKeepTheirRows() throws {
    let fixture = try discover(
      [entry("a", address: "elb"), entry("b", tags: #"["standby"]"#, address: "elb")],
      SelectionRules(target: .service))
    #expect(fixture.states == [.active, .standby])
    #expect(fixture.status.nodes[1].reason == "another instance has the same target, elb:8200")
  }

  @Test(arguments: orders)
  func anotherPortIsAnotherNodeEvenWithTheSameTarget(order: Order) throws {
    var host = Host.leader("a")
    host.definitionPort = "8300"
    let rules = SelectionRules(target: .template(try TargetTemplate("https://{node}:443")))
    #expect(try discover(host.instances(order), rules).states.count == 2)
  }

  @Test(arguments: orders, [nil, ["a": 200]])
  func maintenanceCountsOnlyOnTheKeptInstance(order: Order, probes: [String: Int]?) throws {
    var host = Host.leader("a")
    host.definitionChecks["_service_maintenance:vault"] = "critical"
    #expect(try discover(host.instances(order), probes: probes).node == "a")

    host = Host.leader("a")
    host.ownChecks["_service_maintenance:vault:8200"] = "critical"
    #expect(try discover(host.instances(order), probes: probes).node == nil)

    host = Host.leader("a")
    host.ownChecks["_node_maintenance"] = "critical"
    host.definitionChecks["_node_maintenance"] = "critical"
    #expect(try discover(host.instances(order), probes: probes).node == nil)
  }
}

extension [DuplicatesTests.Host] {
  fileprivate func instances(_ order: DuplicatesTests.Order) -> [String] {
    flatMap { $0.instances(order) }
  }
}

extension MachineFixture {
  fileprivate var states: [NodeState] { status.nodes.map(\.state) }
}
