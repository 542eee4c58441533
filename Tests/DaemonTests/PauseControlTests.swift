import Redirect
import Sys
import Telemetry
import TestSupport
import Testing

@testable import Daemon

struct PauseControlTests {
  @Test(arguments: [(6, .tooSoon), (10, .started), (60, .started)] as [(Int, Pause.Result)])
  func aPauseThatRanOutDuringAFreezeEndsAtItsDeadline(seconds: Int, expected: Pause.Result) throws {
    let clock = ManualClock()
    let logged = LogCapture()
    let cell = ActiveNodeCell(status: DiscoveryStatus(source: .consul), time: clock.source)
    let pauses = PauseControl(
      cell: cell, hold: .standard, log: logged.log, metrics: MetricsRegistry())
    let peer = try #require(SocketAddress(numeric: "127.0.0.1", port: 1))
    let target = try #require(RedirectTarget(scheme: .https, host: "a", port: 8200))
    cell.publish(ActiveNode(target: target, name: "a"))
    #expect(pauses.start(by: peer) == .started)

    clock.advance(by: .seconds(seconds))
    #expect(pauses.start(by: peer) == expected)
    pauses.expire()
    #expect(cell.isPaused == (expected == .started))
    #expect(logged.lines(containing: "pause_expired").count == 1)
  }
}
