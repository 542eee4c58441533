@testable import Discovery
import Testing

@Suite("Failures on our side, which prove nothing about the active node")
struct OwnFailureTests {
  /// Two nodes, of which the first is active. Two seconds later both were probed again, and their
  /// responses are on the way.
  private func fixture() throws -> MachineFixture {
    let fixture = try MachineFixture.probes(["a", "b"])
    fixture.probes(["a": 200, "b": 429])
    fixture.clock.advance(by: .seconds(2))
    #expect(fixture.due().count == 2)
    fixture.clock.advance(by: .milliseconds(25))
    return fixture
  }

  @Test(
    "While our own network fails, the active node stays, whichever node responds first after it")
  func localOutage() throws {
    let fixture = try fixture()
    fixture.probe(0, nil)
    // This probe was sent before the failure.
    fixture.probe(1, 429)
    for _ in 0..<3 {
      fixture.probe(0, nil)
      #expect(fixture.node == "https://a:8200")
    }
    fixture.clock.advance(by: .seconds(2))
    #expect(fixture.due().count == 2)
    fixture.probe(1, 429)
    // This one was sent before the network was known to be back.
    fixture.probe(0, nil)
    #expect(fixture.node == "https://a:8200")
    fixture.clock.advance(by: .milliseconds(50))
    #expect(!fixture.due().isEmpty)
    fixture.probe(0, nil)
    #expect(fixture.node == nil)
  }

  @Test(
    "If we cannot probe the active node, for a reason on our side, it stays, and health says why",
    arguments: [.local, .unresolved] as [OutboundFailure.Kind])
  func notSent(kind: OutboundFailure.Kind) throws {
    let fixture = try fixture()
    for other in [429, 429, 429, 474] {
      fixture.machine.handle(
        .failure(OutboundFailure(kind: kind, reason: "no route")), of: fixture.health(of: 0),
        now: fixture.clock.now)
      _ = fixture.due()
      fixture.probe(1, other)
      fixture.clock.advance(by: .seconds(1))
      #expect(fixture.node == "https://a:8200")
      #expect(fixture.status.nodes.first?.state == .unreachable)
    }
    #expect(fixture.logged.lines(containing: "unreachable: no route").count == 1)
  }

  @Test("An address that was removed from DNS is dropped even after a local failure")
  func forgotten() throws {
    let fixture = try MachineFixture.probes(["vault"])
    fixture.names["vault"] = ["192.0.2.8", "192.0.2.9"]
    fixture.clock.advance(by: .seconds(13))
    let requests = fixture.due()
    #expect(requests.count == 3)
    for (query, _) in requests {
      fixture.machine.handle(
        .failure(OutboundFailure(kind: .local, reason: "no memory")), of: query,
        now: fixture.clock.now)
    }
    #expect(fixture.machine.probedHosts == ["192.0.2.8", "192.0.2.9"])
  }
}
