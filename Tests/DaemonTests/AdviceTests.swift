import Testing

@testable import Configuration
@testable import Daemon

@Suite struct AdviceTests {
  private func advice(_ line: String, units: String?) throws -> [Advice] {
    let environment = units.map { [Advice.variable: $0] } ?? [:]
    let arguments = line.split(separator: " ").map(String.init)
    guard
      case .serve(let configuration) = try Command(arguments: arguments, environment: environment)
    else { return [] }
    return Advice.all(for: configuration, cluster: "blue")
  }

  @Test(arguments: [
    ("127.0.0.1:8500", "vault.service= ", ["verify_target", "drain_delay", "cluster_id", "pause"]),
    ("-S --verify-target --drain-delay 5 127.0.0.1:8500", "", ["cluster_id"]),
    ("--vault-seed http://a:8200 --cluster-id blue", "", ["drain_delay"]),
    (
      "--vault-seed http://a:8200 --cluster-id blue --drain-delay 5",
      "vault.service=/usr/bin/vault-redirector-pause,/bin/kill ", []
    ),
    (
      "--vault-seed http://a:8200 --cluster-id blue --drain-delay 5",
      "openbao.service=/bin/kill,vault-redirector-pause ", ["pause"]
    ),
  ])
  func eachMissingSettingIsNamed(_ line: String, units: String, checks: [String]) throws {
    #expect(try advice(line, units: units).map(\.check) == checks)
  }

  @Test func onlyAServiceGetsAdvice() throws {
    #expect(try advice("127.0.0.1:8500", units: nil) == [])
  }

  @Test func adviceLeavesTheStatusAlone() throws {
    let advice = try advice("--vault-seed http://a:8200 --drain-delay 5", units: "")
    let report = DiagnosticReport(checks: [.ok("certificate", "valid")], advice: advice)
    #expect(report.status == .ok)
    #expect(report.text.hasSuffix("      remedy: set --cluster-id blue\n"))
  }
}
