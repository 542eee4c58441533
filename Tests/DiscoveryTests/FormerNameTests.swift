@testable import Discovery
import Redirect
import Testing

@Suite("Two registrations whose names lead to one node")
struct FormerNameTests {
  private static let critical = #"[{"CheckID":"api","Status":"critical","ServiceID":"v"}]"#

  private func node(_ host: String, _ claim: Claim, _ health: Selection.Health) throws -> Node {
    let target = try #require(RedirectTarget(scheme: .https, host: host, port: 8200))
    var node = Node(Member(ActiveNode(target: target, name: "n1"), claim: claim), health: health)
    node.state = .active
    node.addresses = ["192.0.2.1:8200"]
    return node
  }

  /// The hosts that stand for the node, in both orders of the list.
  private func winners(_ first: Node, _ second: Node, target: Node?) -> Set<String> {
    let merged = [[first, second], [second, first]].flatMap {
      Aliases.merge($0, target: target?.target)
    }
    return Set(merged.map(\.target.host))
  }

  @Test(arguments: [Selection.Health.active, .overdue])
  func theFormerNameLoses(healthOfPresentName: Selection.Health) throws {
    let present = try node("present", .active, healthOfPresentName)
    let former = try node("former", .unhealthy("critical"), .active)
    for target in [nil, present, former] {
      #expect(winners(present, former, target: target) == ["present"])
    }
  }

  @Test func aHealthyDefinitionRanksByHealthAndThenByTheTarget() throws {
    let own = try node("own", .active, .active)
    let overdue = try node("own", .active, .overdue)
    let definition = try node("definition", .standby("no tag"), .active)
    #expect(winners(own, definition, target: nil) == ["own"])
    #expect(winners(own, definition, target: own) == ["own"])
    #expect(winners(own, definition, target: definition) == ["definition"])
    #expect(winners(overdue, definition, target: own) == ["definition"])
  }

  private func makeFixture() throws -> MachineFixture {
    let rules = SelectionRules(target: .service, scheme: .https)
    let fixture = try MachineFixture.consul(rules: rules, verifies: true)
    fixture.names = ["former": ["192.0.2.9"], "present": ["192.0.2.9"]]
    return fixture
  }

  /// - Returns: the target's host, once the present name has this tag and both names were probed.
  private func target(of fixture: MachineFixture, tag: String, probes: [String: Int]) throws
    -> String?
  {
    let former = entry("n1", tags: #"["standby"]"#, address: "former", checks: Self.critical)
    let present = entry("n1", tags: #"["\#(tag)"]"#, address: "present")
    try fixture.consul(consulResponse("\(former),\(present)"))
    fixture.settle(probes)
    return fixture.cell.load().node?.target.host
  }

  @Test func theFormerNameYieldsOnceConsulShowsTheElection() throws {
    let fixture = try makeFixture()
    let bothActive = ["former": 200, "present": 200]
    let onlyFormerActive = ["former": 200, "present": 429]
    #expect(try target(of: fixture, tag: "standby", probes: onlyFormerActive) == "former")
    #expect(try target(of: fixture, tag: "standby", probes: bothActive) == "former")
    #expect(try target(of: fixture, tag: "active", probes: bothActive) == "present")
  }

  @Test func theFormerNameServesIfOnlyItResponds() throws {
    #expect(try target(of: makeFixture(), tag: "active", probes: ["former": 200]) == "former")
  }
}
