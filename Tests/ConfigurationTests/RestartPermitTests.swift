import Redirect
import TestSupport
import Testing

@testable import Configuration

@Suite struct RestartPermitTests {
  private let seed = "--vault-seed http://a:8200"
  private let lost = Destination.missing(lastActive: nil)

  /// The next release must write the same text, or an upgrade would drain.
  @Test func version1IsStable() throws {
    let permit = RestartPermit(for: try configure("--hold 5 \(consul)", ["CONSUL_HTTP_TOKEN": "t"]))
    #expect(permit.text == "1 29b8ca37ff3a04616aeee5d90556f9390aef5e9df96f168f7f6ffdf9f7ad91f2")
    #expect(RestartPermit(text: permit.text) == permit)
    #expect(RestartPermit(text: "1 verified") == .verifiedBySetup)
    #expect(RestartPermit(text: "2 verified") == nil)
  }

  @Test func changedSettingsDrainUnlessSetupHasVerifiedThem() throws {
    let running = try configure(seed)
    let changed = RestartPermit(for: try configure(seed, ["VAULT_REDIRECTOR_HOLD": "5"]))
    #expect(changed.obstacle(for: running, destination: lost) == .changedSettings)
    for permit in [.verifiedBySetup, RestartPermit(for: running)] {
      #expect(permit.obstacle(for: running, destination: lost) == .ownSocket)
    }
  }

  @Test func aPassthroughPortDrains() throws {
    let running = try configure("\(seed) --passthrough-listen :8082")
    #expect(RestartPermit.verifiedBySetup.obstacle(for: running, destination: lost) == .passthrough)
  }

  @Test func aPermitIsForOneProcessAndOneStop() throws {
    let handover = RestartHandover(directory: Scratch.directory, invocationID: "first")
    try handover.leave(.permit, text: RestartPermit.verifiedBySetup.text)
    #expect(RestartHandover(directory: Scratch.directory, invocationID: "next").takePermit() == nil)
    #expect(handover.takePermit() == .verifiedBySetup)
    #expect(handover.takePermit() == nil)
  }
}
