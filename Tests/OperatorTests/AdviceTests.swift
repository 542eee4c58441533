import Configuration
import Discovery
import Testing

@testable import Operator

@Suite struct AdviceTests {
  private func advice(
    _ line: String, storage: Storage? = nil, environment: [String: String] = [:]
  ) throws -> [Advice] {
    let settings = Settings(
      arguments: line.split(separator: " ").map(String.init), environment: environment)
    return Advice.all(for: try DaemonConfiguration(settings), cluster: "blue", storage: storage)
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
    (Storage.dynamodb, "--vault-addr http://a:8200", ["dynamodb"]),
    (.dynamodb, "--vault-seed http://a:8200", ["dynamodb"]),
    (.dynamodb, "--vault-seed http://a:8200 --probe-interval 10 --hold 50", ["dynamodb"]),
    (.dynamodb, "-S --verify-target 127.0.0.1:8500", ["dynamodb"]),
    (.dynamodb, "127.0.0.1:8500", []),
    (.consul, "--vault-addr http://a:8200", ["hold"]),
    (.consul, "--vault-seed http://a:8200", ["hold"]),
    (.consul, "-S --verify-target 127.0.0.1:8500", ["hold"]),
    (.consul, "127.0.0.1:8500", ["hold"]),
    (.consul, "--hold 50 127.0.0.1:8500", []),
    (.consul, "--hold 28 127.0.0.1:8500", []),
    (.consul, "--hold 0 127.0.0.1:8500", []),
    (.postgresql, "--vault-addr http://a:8200", ["postgresql"]),
    (.postgresql, "--vault-seed http://a:8200 --hold 0", ["postgresql"]),
    (.postgresql, "-S --verify-target 127.0.0.1:8500", ["postgresql"]),
    (.postgresql, "127.0.0.1:8500", ["postgresql"]),
  ])
  func aStorageAddsItsAdvice(_ storage: Storage, _ line: String, added: [String]) throws {
    let usual = try advice(line).map(\.check)
    #expect(try advice(line, storage: storage).map(\.check) == usual + added)
  }

  @Test func aPassthroughPortWithoutAHeaderIsAdviceThatBeginsWithVault() throws {
    let line = "127.0.0.1:8500 --passthrough-listen 127.0.0.1:0 --passthrough-proxy-protocol off"
    let settings = Settings(
      arguments: line.split(separator: " ").map(String.init), environment: [:])
    let configuration = try DaemonConfiguration(settings)
    #expect(SettingsCheck(configuration: configuration).run().isEmpty)
    let advice = configuration.passthroughTradeOffs.map(Advice.init)
    #expect(advice.map(\.check) == ["passthrough_proxy_protocol"])
    #expect(advice[0].remedy.contains(/allow_authorized.*restart.*--passthrough-proxy-protocol v2/))
  }

  @Test func aHoldInAVariableCounts() throws {
    let advice = try advice(
      "127.0.0.1:8500", storage: .consul, environment: ["VAULT_REDIRECTOR_HOLD": "50"])
    #expect(!advice.map(\.check).contains("hold"))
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
