import Redirect
import Sys
import Telemetry
import Testing

@testable import Daemon

let redirectSettings = RedirectSettings(
  version: "1", sourceURL: "https://example.com", consulHostPort: "127.0.0.1:8500",
  healthGrace: .zero, healthStale: .zero, reportLoop: { _ in })

struct ReportingTests {
  @Test func aSuccessfulReloadResetsConsecutiveFailures() {
    var status = TLSStatus(listener: [])
    func values(_ name: String) -> [Double] {
      status.families.filter { $0.name.hasSuffix(name) }.flatMap(\.samples).map(\.value)
    }
    for _ in 1...2 { status.countReload(failed: true) }
    #expect(status.hasFailedReload)
    #expect(values("consecutive_failures") == [2])
    status.countReload(failed: false)
    #expect(!status.hasFailedReload)
    #expect(values("tls_reloads_total") == [1, 2])
  }

  @Test func systemdsStatusNamesTheNodeAndADrain() throws {
    let cell = ActiveNodeCell(status: DiscoveryStatus(source: .consul), time: .system)
    func line(isDraining: Bool) -> String {
      Readiness(
        cell.load(), settings: redirectSettings, now: cell.time.now(), isDraining: isDraining
      )
      .statusLine
    }
    #expect(line(isDraining: false).hasPrefix("no active node"))
    let target = try #require(RedirectTarget(scheme: .https, host: "a", port: 8200))
    _ = cell.publish(ActiveNode(target: target, name: "a"))
    let draining = line(isDraining: true)
    #expect(draining.hasPrefix("draining"))
    #expect(draining.contains("https://a:8200 (a)"))
  }
}
