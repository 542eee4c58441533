import HTTP1
import Redirect
import Sys
import Testing

struct HoldTests {
  private let fixture = Fixture()

  @Test func aSuspectNodeGetsOnlyRequestsThatCannotWait() throws {
    fixture.cell.publish(try node("a"))
    #expect(fixture.cell.setSuspicion(.lasting))
    #expect(fixture.send(.init(mayHold: true)).outcome == .hold)
    #expect(fixture.responder.holdTime(waited: .zero) == .seconds(28))
    #expect(fixture.send(.init(mayHold: false)).outcome.status == 307)
    let probe = Fixture.Request(mayHold: true, fields: "User-Agent: vault-redirector/1.2.3\r\n")
    #expect(fixture.send(probe).outcome.status == 307)
    #expect(fixture.send(.init(target: "/vault-redirector-health")).outcome.status == 200)
  }

  @Test(arguments: [(Suspicion.brief, false), (.lasting, true)])
  func aBriefSuspicionHoldsWithoutCounting(suspicion: Suspicion, isCounted: Bool) throws {
    fixture.cell.publish(try node("a"))
    #expect(fixture.cell.setSuspicion(suspicion))
    #expect(fixture.send(.init(mayHold: true)).outcome == .hold)
    #expect(fixture.responder.isHoldCounted == isCounted)
  }

  @Test func suspicionEndsWithItsNodeAndWhenDiscoveryHangs() throws {
    fixture.cell.publish(try node("a"))
    #expect(fixture.cell.setSuspicion(.lasting))
    fixture.cell.publish(try node("b"))
    #expect(fixture.send(.init(mayHold: true)).outcome.status == 307)
    #expect(fixture.cell.setSuspicion(.lasting))
    #expect(fixture.cell.overrideState(.silent))
    #expect(fixture.send(.init(mayHold: true)).outcome.status == 307)
  }

  @Test func theFallbackGetsOnlyRequestsThatWouldGet503() throws {
    let health = Fixture.Request(target: "/vault-redirector-health")
    let before = fixture.send(health).text
    fixture.cell.setFallback(try node("a"))
    #expect(fixture.send(.init(mayHold: true)).outcome == .hold)
    #expect(fixture.responder.holdTime(waited: .zero) == .seconds(10))
    #expect(fixture.send(.init(mayHold: false)).text.contains("Location: https://a:8200/"))
    #expect(
      fixture.send(.init(fields: "User-Agent: vault-redirector/1.2.3\r\n")).outcome.status == 508)
    #expect(fixture.send(health).text == before)
    #expect(fixture.cell.routes.destination.node == nil)

    #expect(fixture.cell.overrideState(.silent))
    #expect(fixture.send(.init(mayHold: false)).outcome.status == 503)
    #expect(fixture.cell.overrideState(nil))
    fixture.cell.setFallback(nil)
    #expect(fixture.send(.init(mayHold: false)).outcome.status == 503)
  }

  @Test func aHoldLastsUntilTheElectionShouldBeOver() throws {
    #expect(fixture.send(.init(mayHold: true)).outcome == .hold)
    #expect(fixture.responder.holdTime(waited: .zero) == .seconds(10))
    fixture.cell.publish(try node("a"))
    let confirmed = fixture.clock.source.monotonic()
    fixture.clock.advance(by: .seconds(30))
    fixture.cell.publish(nil, lastActive: confirmed)
    #expect(fixture.send(.init(mayHold: true)).outcome == .hold)
    #expect(fixture.responder.holdTime(waited: .seconds(4)) == .seconds(24))
  }

  @Test(arguments: [(-3, 28), (0, 28), (22, 28), (30, 20), (40, 10), (600, 10)])
  func theDefaultHoldDependsOnTheTimeSinceTheLoss(arrivalSeconds: Int, holdSeconds: Int) {
    let loss = MonotonicTime.zero + .seconds(100)
    let arrival = loss + .seconds(arrivalSeconds)
    let lost = Destination.missing(lastActive: loss)
    #expect(
      HoldPolicy.standard.deadline(for: lost, arrival: arrival) - arrival == .seconds(holdSeconds))
    #expect(
      HoldPolicy.exactly(.seconds(3)).deadline(for: lost, arrival: arrival) - arrival == .seconds(3)
    )
  }
}
