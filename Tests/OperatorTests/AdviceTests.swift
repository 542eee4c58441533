import Configuration
import Testing

@testable import Operator

@Suite struct AdviceTests {
  private func advice(_ line: String) throws -> [Advice] {
    let settings = Settings(
      arguments: line.split(separator: " ").map(String.init), environment: [:])
    return Advice.all(for: try DaemonConfiguration(settings), cluster: "blue")
  }

  @Test(arguments: [
    ("127.0.0.1:8500", ["verify_target", "drain_delay", "cluster_id"]),
    ("-S --verify-target --drain-delay 5 127.0.0.1:8500", ["cluster_id"]),
    ("--vault-seed http://a:8200 --cluster-id blue", ["drain_delay"]),
    ("--vault-seed http://a:8200 --cluster-id blue --drain-delay 5", []),
  ])
  func eachMissingSettingIsNamed(_ line: String, checks: [String]) throws {
    #expect(try advice(line).map(\.check) == checks)
  }

  @Test(arguments: [
    ([], true), (["/usr/bin/vault-redirector-pause", "/bin/kill"], false),
    (["/bin/kill", "vault-redirector-pause"], true),
  ])
  func thePauseMustComeFirst(programs: [String], isAdvised: Bool) {
    let commands = programs.map { "{ path=\($0) ; argv[]=\($0) a ; ignore_errors=no }" }
    let unit = SystemdUnit(properties: ["Id": ["vault.service"], "ExecStop": commands])
    #expect((Advice.pause(in: unit) != nil) == isAdvised)
  }

  @Test func adviceLeavesTheStatusAlone() throws {
    let advice = try advice("--vault-seed http://a:8200 --drain-delay 5")
    let report = DiagnosticReport(checks: [.ok("certificate", "valid")], advice: advice)
    #expect(report.status == .ok)
    #expect(report.text.hasSuffix("      remedy: set --cluster-id blue\n"))
  }
}
