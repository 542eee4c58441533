import Redirect
import Sys
import Testing

struct PauseTests {
  private let fixture = Fixture()
  private var cell: ActiveNodeCell { fixture.cell }
  private var isPaused: Bool { cell.destination.load().isSuspect }

  @Test func aPauseEndsWithItsNodeAndNotWithAProbe() throws {
    #expect(cell.pause() == .noActiveNode)
    cell.publish(try node("a"))
    #expect(cell.pause() == .started)
    _ = cell.setSuspicion(.lasting)
    _ = cell.setSuspicion(.none)
    #expect(isPaused)
    cell.publish(try node("b"))
    #expect(!isPaused)
  }

  @Test func repeatedCallsHoldClientsForHalfOfTheTime() throws {
    cell.publish(try node("a"))
    var pausedSeconds = 0
    for _ in 0..<100 {
      _ = cell.expirePause()
      _ = cell.pause()
      if isPaused { pausedSeconds += 1 }
      fixture.clock.advance(by: .seconds(1))
    }
    #expect(pausedSeconds == 50)
  }

  @Test func aFailoverIsReportedOnceAndIncludesItsPause() throws {
    cell.publish(try node("a"))
    _ = cell.pause()
    fixture.clock.advance(by: .seconds(1))
    cell.publish(nil)
    cell.countHold(waited: .seconds(1), isAbandoned: true)
    cell.countRefusal()
    fixture.clock.advance(by: .seconds(6))
    cell.publish(try node("b"))
    cell.countHold(waited: .seconds(7), isAbandoned: false)
    fixture.clock.advance(by: .seconds(1))
    let report = try #require(cell.finishFailoverReports().first)
    #expect(report.gap == .seconds(7))
    #expect(report.clients.held == 2)
    #expect(report.clients.abandoned == 1)
    #expect(report.clients.refused == 1)
    #expect(report.clients.longestWait == .seconds(7))
    #expect(cell.load().changes.last?.failover == report)
    #expect(cell.finishFailoverReports().isEmpty)
  }

  @Test(arguments: [(1, 1, 7), (5, 0, 1)])
  func aFailoverSoonAfterAnExpiredPauseIncludesIt(after seconds: Int, held: Int, gap: Int) throws {
    cell.publish(try node("a"))
    _ = cell.pause()
    fixture.clock.advance(by: .seconds(5))
    #expect(cell.expirePause())
    cell.countHold(waited: .seconds(5), isAbandoned: false)
    fixture.clock.advance(by: .seconds(seconds))
    cell.publish(nil)
    fixture.clock.advance(by: .seconds(1))
    cell.publish(try node("b"))
    fixture.clock.advance(by: .seconds(1))
    let report = try #require(cell.finishFailoverReports().first)
    #expect(report.gap == .seconds(gap))
    #expect(report.clients.held == held)
  }

  @Test func neitherAStartNorAnExpiredPauseIsAFailover() throws {
    cell.publish(nil)
    cell.publish(try node("a"))
    _ = cell.pause()
    fixture.clock.advance(by: .seconds(5))
    #expect(cell.expirePause())
    fixture.clock.advance(by: .seconds(5))
    #expect(cell.finishFailoverReports().isEmpty)
  }
}
