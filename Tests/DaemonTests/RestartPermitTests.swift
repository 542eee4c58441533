import Configuration
import Handover
import TestSupport
import Testing

@testable import Daemon

@Suite struct RestartPermitTests {
  private let ready = QuickRestart(
    settingsDigest: "running", hasPassthroughPort: false, hasActivatedClientPorts: true)

  private func configure(_ line: String, _ environment: [String: String] = [:]) throws
    -> DaemonConfiguration
  {
    let words = line.split(separator: " ").map(String.init)
    return try DaemonConfiguration(Settings(arguments: words, environment: environment))
  }

  /// The next release must write the same text, or an upgrade would drain.
  @Test func version1IsStable() throws {
    let next = try configure("--hold 5 127.0.0.1:8500", ["CONSUL_HTTP_TOKEN": "t"])
    let permit = RestartPermit.settings(digest: next.settingsDigest)
    #expect(permit.text == "1 29b8ca37ff3a04616aeee5d90556f9390aef5e9df96f168f7f6ffdf9f7ad91f2")
    #expect(RestartPermit(text: permit.text) == permit)
    #expect(RestartPermit(text: "1 verified") == .verifiedBySetup)
    #expect(RestartPermit(text: "2 verified") == nil)
  }

  @Test func changedSettingsDrainUnlessSetupHasVerifiedThem() {
    #expect(ready.drainReason(despite: .settings(digest: "next")) == .changedSettings)
    #expect(ready.drainReason(despite: .settings(digest: "running")) == nil)
    #expect(ready.drainReason(despite: .verifiedBySetup) == nil)
  }

  @Test(arguments: [
    ("", DrainReason.ownSocket), ("--passthrough-listen :8082", .passthrough),
  ])
  func aPortThatWouldCloseDrains(flags: String, reason: DrainReason) throws {
    let restart = QuickRestart(try configure("--vault-seed http://a:8200 \(flags)"))
    #expect(restart.drainReason(despite: .verifiedBySetup) == reason)
  }

  @Test func aPermitIsForOneProcessAndOneStop() throws {
    let handover = RestartHandover(directory: Scratch.directory, invocationID: "first")
    try handover.leave(.permit, text: RestartPermit.verifiedBySetup.text)
    #expect(RestartHandover(directory: Scratch.directory, invocationID: "next").takePermit() == nil)
    #expect(handover.takePermit() == .verifiedBySetup)
    #expect(handover.takePermit() == nil)
  }
}
