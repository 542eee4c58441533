import Redirect
import Sys
import Testing

@testable import Discovery

/// A restart while Consul hangs. The last process's target was `a`.
struct SavedNodeTests {
  private func restarted(verifies: Bool = true) throws -> MachineFixture {
    let old = try MachineFixture.consul(rules: SelectionRules(scheme: .https), verifies: verifies)
    try old.consul(consulResponse(entry("a")))
    for _ in 0..<2 { old.probes(["a": 200]) }
    try #require(old.node == "a")
    let fixture = try MachineFixture.consul(
      rules: SelectionRules(scheme: .https), verifies: verifies, saved: old.machine.savedState)
    _ = try fixture.nextQuery()
    return fixture
  }

  private func run(_ fixture: MachineFixture, for time: Duration, status: Int?) {
    for _ in 0..<Int(time / .milliseconds(50)) {
      fixture.clock.advance(by: .milliseconds(50))
      fixture.probes(status.map { ["a": $0] } ?? [:])
    }
  }

  @Test func itIsUsedAfterASecondIfItIsActive() throws {
    let fixture = try restarted()
    run(fixture, for: .milliseconds(950), status: 200)
    #expect(fixture.node == nil)
    run(fixture, for: .milliseconds(200), status: 200)
    #expect(fixture.node == "a")

    fixture.consulFailsOpenQuery()
    #expect(fixture.node == "a")
  }

  @Test(arguments: [429, 503, nil]) func otherwiseClientsWaitForConsul(status: Int?) throws {
    let fixture = try restarted()
    run(fixture, for: .seconds(7), status: status)
    #expect(fixture.node == nil)
    fixture.machine.handle(
      .success(consulResponse(entry("b"))), of: .consul, now: fixture.clock.now)
    for _ in 0..<2 { fixture.probes(["b": 200]) }
    #expect(fixture.node == "b")
  }

  /// As with a firewall that blocks the new process's probes.
  @Test func failedProbesDoNotRestoreItOnceConsulHasResponded() throws {
    let fixture = try restarted()
    fixture.machine.handle(
      .success(consulResponse(entry("a"))), of: .consul, now: fixture.clock.now)
    run(fixture, for: .seconds(3), status: nil)
    #expect(fixture.node == nil)
    run(fixture, for: .seconds(1), status: 200)
    #expect(fixture.node == "a")
  }

  @Test func withoutProbesItIsUsedOnlyOnceConsulHasFailed() throws {
    let fixture = try restarted(verifies: false)
    run(fixture, for: .seconds(7), status: 200)
    #expect(fixture.node == nil)
    fixture.consulFailsOpenQuery()
    #expect(fixture.node == "a")
  }
}

extension MachineFixture {
  fileprivate func consulFailsOpenQuery() {
    let failure = OutboundFailure(kind: .timedOut, reason: "timed out")
    machine.handle(.failure(failure), of: .consul, now: clock.now)
  }
}
