@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Health depends on whether the active node is confirmed")
struct ConfirmationTests {
  /// The discovery source and its interval.
  enum Mode: CaseIterable {
    case blockingQueries, rarePolls, verifiedTarget, directProbes, rareProbes
  }

  private func fixture(_ mode: Mode) throws -> MachineFixture {
    switch mode {
    case .blockingQueries: return try .consul()
    case .rarePolls: return try .consul(pollInterval: .seconds(90))
    case .verifiedTarget: return try .consul(rules: SelectionRules(scheme: .https), verifies: true)
    case .directProbes: return try .probes(["a", "b"])
    case .rareProbes:
      let source = try NodeURLs(
        ["a", "b"].map { try VaultAddress("https://\($0):8200") },
        probes: ProbeSettings(security: OutboundSecurity(), interval: .seconds(3600)))
      return MachineFixture(DiscoveryConfiguration(source: .nodes(source), version: "1.2.3"))
    }
  }

  /// Responds to every request for five minutes: Consul says that `a` is active, `b` that it is a
  /// standby, and `a` responds with `status` after the first ten seconds.
  ///
  /// - Returns: whether health was ever stale after 30 seconds without a confirmation.
  private func isEverStale(_ mode: Mode, status: Int) throws -> Bool {
    let fixture = try fixture(mode)
    let settings = RedirectSettings(
      version: "1", sourceURL: "", consulHostPort: nil, healthStale: .seconds(30))
    let start = fixture.clock.now.monotonic
    var open: [(query: Query, end: MonotonicTime)] = []
    var isStale = false
    while fixture.clock.now.monotonic - start < .seconds(300) {
      for (query, request) in fixture.due() {
        // Consul may add a sixteenth to the ten seconds for which it holds a query.
        let time = request.url.contains("index=") ? 10_625 : 2
        open.append((query, fixture.clock.now.monotonic + .milliseconds(time)))
      }
      var wakeups = open.map(\.end)
      if let timer = fixture.machine.nextAt { wakeups.append(timer) }
      let next = try #require(wakeups.min())
      fixture.clock.advance(by: max(.milliseconds(1), next - fixture.clock.now.monotonic))
      let now = fixture.clock.now
      let readiness = Readiness(
        fixture.cell.load(), settings: settings, now: now, isDraining: false)
      if readiness.isStale { isStale = true }
      let statusOfA = now.monotonic - start > .seconds(10) ? status : 200
      for (query, _) in open.filter({ $0.end <= now.monotonic }) {
        var response = consulResponse(entry("a"), index: mode == .rarePolls ? nil : "7")
        if case .probe(let probe) = query {
          response = vaultResponse(probe.endpoint.target.host == "b" ? 429 : statusOfA)
        }
        fixture.machine.handle(.success(response), of: query, now: now)
      }
      open.removeAll { $0.end <= now.monotonic }
    }
    #expect(fixture.cell.load().node != nil, "the redirect is kept")
    return isStale
  }

  @Test("With a healthy cluster, health is never stale", arguments: Mode.allCases)
  func steady(mode: Mode) throws {
    #expect(try !isEverStale(mode, status: 200))
  }

  @Test("A standby's responses confirm no active node")
  func unconfirmed() throws {
    #expect(try isEverStale(.directProbes, status: 500))
  }
}
