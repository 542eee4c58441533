import Configuration
import Testing

@testable import Operator

private let service = SystemdUnit.service

@Suite struct ServiceCheckTests {
  let host = FakeHost()

  init() {
    host.diagnosis = [.ok("active_node", "vault-a")]
    host.setUp(simplest)
  }

  private func warning(exitCode: ExitCode = .success) throws -> String {
    try result("WARN", exitCode: exitCode)
  }

  /// The check's line with that status, and its remedy; empty if there is none.
  private func result(_ status: String, exitCode: ExitCode) throws -> String {
    host.begin()
    #expect(try ServiceDiagnosis(host: host).run(asJSON: false) == exitCode)
    let lines = host.output.joined().split(separator: "\n")
    return lines.drop { !$0.hasPrefix("\(status)  service: ") }.prefix(2).joined()
  }

  @Test func anOrdinarySetupNeitherWarnsNorWaits() throws {
    #expect(!host.hasPrinted("WARN"))
    #expect(try warning() == "")
    #expect(host.sleptSeconds == 0)
  }

  @Test func aServiceThatRejectsItsFilesFails() throws {
    let status = "redirecting to a node; refuses changed TLS files; 0 connections"
    host.systemd.serviceProperties = ["StatusText": [status]]
    #expect(try result("FAIL", exitCode: .unavailable).contains("refuses its changed TLS files"))
  }

  @Test func aDrainIsAWarningThatNamesItsEnd() throws {
    host.systemd.serviceProperties = ["StatusText": ["draining: redirecting to a node"]]
    #expect(try warning().contains("run `systemctl kill -s RTMIN+2 \(service)`"))
    #expect(host.setUp("--update") == .success && host.hasPrinted("is draining"))
  }

  @Test func aStoppedServiceIsAFaultOnlyWithoutItsSocket() throws {
    host.systemd.stop(service)
    #expect(try warning() == "")
    host.systemd.stop(SystemdUnit.socket)
    #expect(try warning().contains("is inactive"))
    #expect(try warning().hasSuffix("systemctl start \(SystemdUnit.socket) \(service)"))
  }

  @Test(arguments: [
    ("failed", "failed", "0", "has failed (exit-code)"),
    ("activating", "auto-restart", "0", "is activating (auto-restart)"),
    ("activating", "start-pre", "3", "is activating (start-pre)"),
    ("activating", "start-pre", "0", nil), ("active", "running", "3", nil),
  ])
  func aServiceThatCannotStartFailsAlsoWithItsSocket(
    state: String, subState: String, restarts: String, text: String?
  ) throws {
    host.systemd.serviceProperties = [
      "ActiveState": [state], "SubState": [subState], "NRestarts": [restarts],
      "Result": ["exit-code"],
    ]
    if let text {
      let failure = try result("FAIL", exitCode: .unavailable)
      #expect(failure.contains(text) && failure.contains("journalctl"))
    } else {
      #expect(try warning() == "")
    }
  }

  @Test func aStartThatWaitsNamesTheUnit() throws {
    host.systemd.stop(service)
    host.systemd.serviceProperties = ["After": ["consul.service"]]
    host.listedJobs = "1 consul.service start running\n2 \(service) start waiting"
    #expect(try warning().contains("its start waits for consul.service"))
  }

  @Test func aServiceWithoutTheTargetIsReportedAfterFifteenSeconds() throws {
    host.systemd.hasTarget = false
    let warning = try warning()
    #expect(warning.contains("no active node is known") && warning.contains("systemctl restart"))
    #expect(host.sleptSeconds == 15)
  }

  @Test(arguments: [2, 15] as [UInt32])
  func aServiceMayFindTheTargetLate(seconds: UInt32) throws {
    host.systemd.hasTarget = false
    host.secondsUntilTarget = seconds
    #expect(try warning() == "")
    #expect(host.sleptSeconds == seconds)
  }

  @Test func theServiceIsNotBlamedIfTheDiagnosisFindsNoTargetEither() throws {
    host.systemd.hasTarget = false
    host.diagnosis = [.fail("active_node", "all nodes are sealed", remedy: "unseal them")]
    #expect(try warning(exitCode: .unavailable) == "")
    #expect(host.sleptSeconds == 0)
  }

  @Test func anEmptyStatusIsNoFault() throws {
    host.systemd.serviceProperties = ["StatusText": []]
    #expect(try warning() == "")
  }
}
