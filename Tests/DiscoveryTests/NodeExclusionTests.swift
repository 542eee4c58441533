@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Why a node would get no client as the leader")
struct NodeExclusionTests {
  private static let sealCheck = "vault:8200:vault-sealed-check"
  private let outside = NodeExclusion.address(
    reason: "other:8200 is outside --allow-target", fault: .notAllowed)

  private func instance(
    _ name: String, _ tags: [String], check: String = sealCheck, status: String = "passing",
    address: String = ""
  ) -> String {
    let checks = #"[{"CheckID":"\#(check)","Status":"\#(status)","ServiceID":"v"}]"#
    return entry(name, tags: "\(tags)", address: address, checks: checks)
  }

  /// `--allow-target` permits the hosts with one letter.
  private func exclusions(
    _ instances: [String], _ rules: SelectionRules = SelectionRules(), probes: Bool = false
  ) throws -> [NodeExclusion?] {
    var rules = rules
    rules.scheme = .https
    let targets = TargetGuard(allowed: [try TargetPattern("?")])
    let fixture = try MachineFixture.consul(rules: rules, targets: targets, verifies: probes)
    try fixture.consul(consulResponse(instances.joined(separator: ",")))
    return fixture.status.nodes.map(\.exclusion)
  }

  @Test(arguments: [false, true])
  func aTagThatTheLeaderGainsHidesNoOtherCause(probes: Bool) throws {
    let rules = SelectionRules(activeTag: "leader", requiredTags: ["active", "leader", "prod"])
    let instances = [instance("a", ["prod"]), instance("b", []), instance("other", ["prod"])]
    #expect(
      try exclusions(instances, rules, probes: probes) == [nil, .missingTag("prod"), outside])
  }

  @Test func theFirstCauseCounts() throws {
    let rules = SelectionRules(mode: .check(id: "api"), requiredTags: ["prod"])
    let instances = [instance("dr", []), instance("other", ["prod"]), instance("c", ["prod"])]
    #expect(
      try exclusions(instances, rules) == [.missingTag("prod"), outside, .missingCheck("api")])
  }

  @Test func aSharedTargetExcludesOnlyIfItIsForbidden() throws {
    func behind(_ balancer: String) throws -> [NodeExclusion?] {
      let instances = ["a", "b"].map { instance($0, ["standby"], address: balancer) }
      return try exclusions(instances, SelectionRules(target: .service))
    }
    #expect(try behind("l") == [nil, nil])
    #expect(try behind("other") == [outside, outside])
  }

  @Test(arguments: [SelectionMode.auto(id: "api"), .check(id: "service:vault")])
  func aCheckThatDoesNotDecideIsNotMissed(mode: SelectionMode) throws {
    #expect(try exclusions([instance("a", ["standby"])], SelectionRules(mode: mode)) == [nil])
  }

  @Test func onlyAnUnknownRoleNeedsVaultsOwnCheck() throws {
    let instances = [
      instance("a", []), instance("b", ["standby"], check: "api"), instance("c", [], check: "api"),
    ]
    #expect(try exclusions(instances) == [nil, nil, .missingRegistration])
    #expect(try exclusions(instances, probes: true) == [nil, nil, nil])
  }

  @Test func aDuplicateThatWasDroppedIsNoEvidence() throws {
    let instances = [instance("a", ["standby"]), instance("a", ["prod"], check: "api")]
    let rules = SelectionRules(activeTag: "leader", requiredTags: ["prod"])
    #expect(try exclusions(instances, rules) == [nil])
  }

  @Test func maintenanceIsLeftToTheState() throws {
    let maintained = instance("a", ["standby"], check: "_node_maintenance", status: "critical")
    #expect(try exclusions([maintained]) == [nil])
  }

  @Test func ourOwnListenerIsExcluded() throws {
    let listener = try #require(SocketAddress(numeric: "10.0.0.1", port: 8200))
    let fixture = try MachineFixture.consul(
      rules: SelectionRules(target: .ip), targets: TargetGuard(listeners: [listener]))
    try fixture.consul(consulResponse(instance("a", ["standby"])))
    let reason = "10.0.0.1:8200 is this redirector's own listener"
    #expect(fixture.status.nodes.map(\.exclusion) == [.address(reason: reason, fault: nil)])
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func theGaugeEndsWithTheCause(mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["a", "b", "c"], mode: mode, pinned: "ours")
    func gauge() -> [String]? {
      let fixture = cluster.fixture
      let families = fixture.metrics.families(fixture.cell.load(), at: fixture.clock.now)
      let samples = families.first { $0.name == "excluded_nodes" }?.samples
      return samples?.map { "\($0.labels[0].value) \(Int($0.value))" }
    }
    cluster.nodes = [
      "a": .active("a"), "b": .standby(of: "a"), "c": .standby(of: nil, cluster: "theirs"),
    ]
    cluster.run()
    #expect(gauge() == ["standby 1"])
    cluster.nodes["c"] = .standby(of: "a")
    cluster.run()
    #expect(gauge() == [])
  }
}
