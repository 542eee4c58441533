import Configuration
import Handover
import Testing

@testable import Operator

/// Each reason for a drain that the unit's `ExecStop=` commands find.
@Suite struct StopCommandsTests {
  private static let program = "/usr/bin/vault-redirector"
  private static let environment = ["RUNTIME_DIRECTORY": "/run/a", "INVOCATION_ID": "1"]
  private static let restart = "7 vault-redirector.service restart running\n"

  let host = FakeHost()

  private static func command(_ line: String) -> String {
    "{ path=\(program) ; argv[]=\(line) ; ignore_errors=no ; pid=0 ; status=0/0 }"
  }

  /// The packaged unit, in a restart.
  init() {
    host.setUp(simplest)
    host.begin()
    host.listedJobs = Self.restart + "8 ssh.service stop waiting"
    host.systemd.serviceProperties = [
      "After": ["vault-redirector.socket consul.service"],
      "ExecStartPre": [
        Self.command("\(Self.program) --operator follow-source $OPTIONS"),
        Self.command("\(Self.program) --check-config $OPTIONS"),
      ],
      "ExecStart": [Self.command("\(Self.program) $OPTIONS")],
      "ExecStop": [Self.command("\(Self.program) --operator try-restart $OPTIONS")],
    ]
  }

  /// Runs both commands, and checks that a reason is logged once, and leaves no permit.
  private func stop(
    _ options: String = "\(seed) --drain-delay 15", environment: [String: String] = environment
  ) -> DrainReason? {
    let commands = StopCommands(environment: environment, host: host)
    let first = commands.checkRestart()
    let second = commands.tryRestart(arguments: options.split(separator: " ").map(String.init))
    guard let reason = first ?? second else {
      #expect(host.output.isEmpty)
      return nil
    }
    #expect(host.output == ["this restart is a plain stop and start: \(reason)"])
    #expect(host.markers?[.permit] == nil)
    return reason
  }

  @Test(arguments: [true, false]) func thePackagedUnitGetsAPermit(isVerified: Bool) throws {
    if isVerified { host.markers?[.verified] = "" }
    #expect(stop() == nil)
    let digest = try #require(host.discoveredWith.last).settingsDigest
    #expect(host.markers == [.permit: "1 \(isVerified ? "verified" : digest)"])
  }

  @Test func onlyTheSameSettingsGetTheSamePermit() {
    let permits = [15, 16, 15].map { seconds in
      #expect(stop("\(seed) --drain-delay \(seconds)") == nil)
      return host.markers?[.permit]
    }
    #expect(permits[0] != permits[1] && permits[0] == permits[2])
  }

  @Test func aStopGetsNoPermitAndNoLine() {
    host.listedJobs = "7 vault-redirector.service stop running"
    #expect(stop() == nil)
    #expect(host.markers == [:])
  }

  @Test func aFailedQueryDrains() {
    host.listedJobs = nil
    #expect(stop() == .systemdQueryFailed("no connection"))
  }

  @Test func aSocketThatHasStoppedDrains() {
    host.systemd.stop(SystemdUnit.socket)
    #expect(stop() == .noClientSocket)
  }

  @Test func aRemovedTrialDrains() {
    host.systemd.serviceProperties["ExecStop"] = []
    #expect(stop() == .trialRemoved)
  }

  @Test(arguments: ["ExecStartPre", "ExecStart", "ExecCondition", "ExecStopPost"])
  func anAddedCommandDrains(key: String) {
    host.systemd.serviceProperties[key, default: []].append(Self.command("/bin/sleep 15"))
    #expect(stop() == (key == "ExecStart" ? .startChanged : .addedCommand(key)))
  }

  @Test(arguments: ["consul.service", "vault-redirector.socket"])
  func aStartThatHasToWaitDrains(unit: String) {
    host.listedJobs = Self.restart + "9 \(unit) restart waiting"
    #expect(stop() == .startWaits(forUnit: unit))
  }

  @Test func aPortThatTheProcessLacksDrains() {
    host.systemd.units[SystemdUnit.socket]?.addresses = ["[::]:8443"]
    #expect(stop() == .missingPort(8443, ofSocket: SystemdUnit.socket))
  }

  @Test func credentialsDrain() {
    let environment = Self.environment.merging(["CREDENTIALS_DIRECTORY": "/run/c"]) { $1 }
    #expect(stop(environment: environment) == .credentials)
  }

  @Test func aNextProcessThatWouldNotStartDrains() {
    #expect(stop("\(seed) --holt 3")?.description.contains("--holt") == true)
  }

  @Test func aNextProcessWithoutATargetDrains() {
    host.finding = FakeHost.down
    #expect(stop() == .nextWouldNotServe("no active node is found: all nodes are sealed"))
  }

  @Test func aNextProcessWithoutADelayIsNotTried() {
    #expect(stop(seed) == .noDrainDelay)
    #expect(host.discoveredWith.isEmpty)
  }

  @Test(arguments: [true, false]) func aMarkerThatCannotBeWrittenDrains(hasDirectory: Bool) {
    host.markers = nil
    guard case .markerNotWritten = stop(environment: hasDirectory ? Self.environment : [:]) else {
      Issue.record("\(host.output)")
      return
    }
  }
}
