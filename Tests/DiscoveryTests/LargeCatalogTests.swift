@testable import Discovery
import Redirect
import Sys
import Telemetry
import TestSupport
import Testing

/// Consul lists more instances than are probed.
struct LargeCatalogTests {
  private func instance(_ name: String, number: Int, checks statuses: [String]) -> String {
    let checks = statuses.enumerated().map { #"{"CheckID":"c\#($0)","Status":"\#($1)"}"# }
    return entry(
      name, tags: #"["standby"]"#, nodeAddress: "10.0.\(number / 250).\(number % 250 + 1)",
      modifyIndex: number, checks: "[\(checks.joined(separator: ","))]")
  }

  private func fixture(_ instances: [String], saved: SavedState = SavedState(options: "")) throws
    -> MachineFixture
  {
    let fixture = try MachineFixture.consul(
      rules: SelectionRules(target: .ip, scheme: .https), verifies: true, saved: saved)
    try fixture.consul(consulResponse(instances.joined(separator: ",")))
    return fixture
  }

  @Test(
    arguments: [
      (["passing"], ["critical"]), (["passing"], ["passing", "critical"]), (["passing"], []),
      (["passing", "critical"], ["critical"]), ([], ["critical"]),
    ] as [([String], [String])])
  func newerDeadRegistrationsDoNotHideTheLeader(live: [String], dead: [String]) throws {
    let others = (1...70).map { instance("dead-\($0)", number: $0, checks: dead) }
    let fixture = try fixture(others + [instance("leader", number: 0, checks: live)])
    fixture.settle(["10.0.0.1": 200])
    #expect(fixture.node == "leader")
  }

  @Test func deadRegistrationsDoNotHideASavedTargetThatConsulHasLost() throws {
    let last = try fixture([instance("leader", number: 0, checks: ["passing"])])
    last.settle(["10.0.0.1": 200])
    let dead = (1...70).map { instance("dead-\($0)", number: $0, checks: ["critical"]) }
    var saved = last.machine.savedState
    saved.target?.confirmed -= 10
    let fixture = try fixture(dead, saved: saved)
    fixture.settle(["10.0.0.1": 200])
    #expect(fixture.node == "leader")
  }

  @Test func onlyProbedNodesHaveAProbeStatus() throws {
    let numbers = 0..<MemberList.membersMax
    let fixture = try fixture(numbers.map { instance("n\($0)", number: $0, checks: ["passing"]) })
    let registry = MetricsRegistry()
    registry.register { [metrics = fixture.metrics, cell = fixture.cell] in
      metrics.families(cell.load(), at: cell.time.now())
    }
    let lines = String(decoding: registry.render(), as: UTF8.self).split(separator: "\n")
    #expect(lines.count { $0.hasPrefix("vault_redirector_probe_status_code") } == Prober.nodesMax)
  }
}
