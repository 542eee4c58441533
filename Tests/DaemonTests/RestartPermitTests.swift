import Configuration
import Handover
import Redirect
import Serving
import Sys
import TestSupport
import Testing

@testable import Daemon

@Suite struct RestartPermitTests {
  private let lifecycle = Lifecycle(log: .silent)
  private let ready = QuickRestart(
    settingsDigest: "running", hasPassthroughPort: false, hasActivatedClientPorts: true)

  private func configure(_ line: String, _ environment: [String: String] = [:]) throws
    -> DaemonConfiguration
  {
    let words = line.split(separator: " ").map(String.init)
    return try DaemonConfiguration(Settings(arguments: words, environment: environment))
  }

  private func begin(
    _ restart: QuickRestart, _ permit: RestartPermit = .verifiedBySetup,
    destination: Destination = .missing(lastActive: nil)
  ) -> DrainReason? {
    let schedule = StopSchedule(start: .zero, timeout: .seconds(20))
    let reason = restart.begin(permit, destination: destination, lifecycle, schedule)
    #expect(lifecycle.stage.isFinal == (reason == nil))
    return reason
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

  @Test(arguments: [true, false])
  func changedSettingsDrainUnlessSetupHasVerifiedThem(isVerified: Bool) {
    #expect(begin(ready, .settings(digest: "next")) == .changedSettings)
    #expect(begin(ready, isVerified ? .verifiedBySetup : .settings(digest: "running")) == nil)
  }

  @Test func aPortThatWouldCloseDrains() throws {
    let seed = "--vault-seed http://a:8200"
    #expect(begin(QuickRestart(try configure(seed))) == .ownSocket)
    #expect(
      begin(QuickRestart(try configure("\(seed) --passthrough-listen :8082"))) == .passthrough)
  }

  @Test func aFailoverDrains() throws {
    let target = try #require(RedirectTarget(scheme: .https, host: "a", port: 8200))
    let node = ActiveNode(target: target, name: "a")
    #expect(begin(ready, destination: .suspect(node)) == .failover)
  }

  @Test func aDrainThatHasBegunIsFinished() {
    lifecycle.setDraining(true, now: .zero)
    #expect(begin(ready) == .drainHasBegun)
  }

  @Test func aPermitIsForOneProcessAndOneStop() throws {
    let handover = RestartHandover(directory: Scratch.directory, invocationID: "first")
    try handover.leave(.permit, text: RestartPermit.verifiedBySetup.text)
    #expect(RestartHandover(directory: Scratch.directory, invocationID: "next").takePermit() == nil)
    #expect(handover.takePermit() == .verifiedBySetup)
    #expect(handover.takePermit() == nil)
  }
}
