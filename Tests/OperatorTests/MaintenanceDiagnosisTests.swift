import Redirect
import Sys
import TestSupport
import Testing

@testable import Discovery
@testable import Operator

/// The diagnosis starts without a target, so it excludes a leader that a running redirector keeps.
struct MaintenanceDiagnosisTests {
  private static let sentence = "a running redirector keeps"

  @Test(arguments: ["_node_maintenance", "_service_maintenance:vault"])
  func aRunningRedirectorIsSaidToKeepALeaderInMaintenance(check: String) throws {
    let table = try discover(criticalCheck: check)
    let result = try activeNodeResult(of: table)
    #expect(result.status == .fail)
    #expect(result.message.hasPrefix(try #require(table.reason)))
    #expect(result.message.contains("\(Self.sentence) vault-a "))
    #expect(table.reason?.contains(Self.sentence) == false)
  }

  @Test(arguments: [("_node_maintenance", false), ("serfHealth", true)])
  func nothingIsAddedWithoutProbesOrMaintenance(check: String, hasProbes: Bool) throws {
    let table = try discover(criticalCheck: check, hasProbes: hasProbes)
    #expect(try activeNodeResult(of: table).message == table.reason)
  }

  @Test func theRemedySaysWhyEachNodeIsNotChosen() throws {
    let remedy = try #require(
      activeNodeResult(of: discover(criticalCheck: "_node_maintenance")).remedy)
    #expect(remedy.contains("vault-a is not chosen: ") && remedy.contains("maintenance"))
    #expect(!remedy.contains("--print-target"))
  }

  private func activeNodeResult(of table: NodeTable) throws -> CheckResult {
    let results = ClusterCheck(table: table, nodeNameRemedy: nil).run()
    return try #require(results.first { $0.check == ClusterCheck.activeNodeCheck })
  }

  /// Consul lists one node, with the tag `active` and this critical check.
  private func discover(criticalCheck: String, hasProbes: Bool = true) throws -> NodeTable {
    let consul = try ConsulSettings(
      access: ConsulAccess(address: "127.0.0.1:8500", environment: Environment([:])),
      rules: SelectionRules(scheme: .https),
      verification: hasProbes ? ProbeSettings(security: OutboundSecurity()) : nil)
    let configuration = DiscoveryConfiguration(source: .consul(consul), version: "1")
    let clock = ManualClock()
    let cell = ActiveNodeCell(status: configuration.initialStatus, time: clock.source)
    let machine = DiscoveryMachine(
      configuration, cell: cell, log: LogCapture().log, metrics: DiscoveryMetrics())
    let catalog = """
      [{"Node":{"Node":"vault-a","Address":"192.0.2.1"},
        "Service":{"ID":"vault","Address":"","Port":8200,"Tags":["active"],"ModifyIndex":1},
        "Checks":[{"CheckID":"\(criticalCheck)","Status":"critical"}]}]
      """
    var response = OutboundResponse(status: 200, body: Array(catalog.utf8))
    response.fields["x-consul-index"] = "7"
    Driver.readToken(for: machine, time: clock.source)
    try #require(machine.due(now: clock.now).map(\.query) == [.source])
    machine.handle(.success(response), of: .source, now: clock.now)
    return NodeTable(machine, status: cell.load().status)
  }
}
