@testable import Discovery
import Redirect
import Sys
import Testing

struct SuspicionTests {
  private let fixture: MachineFixture

  /// Node a is active, and its next probe has just been sent.
  init() throws {
    fixture = try MachineFixture.probes(["a", "b"])
    fixture.probes(["a": 200, "b": 429])
    wait(100)
  }

  private var destination: Destination { fixture.cell.destination.load() }

  private func wait(_ milliseconds: Int) {
    fixture.clock.advance(by: .milliseconds(milliseconds))
    _ = fixture.due()
  }

  private func respond(_ index: Int, _ status: Int?) {
    fixture.probe(index, status)
    _ = fixture.due()
  }

  @Test func anOverdueProbeMakesTheNodeSuspectUntilItResponds() {
    let before = fixture.cell.load()
    let lines = fixture.logged.lines.count
    #expect(fixture.machine.nextAt == fixture.clock.now.monotonic + .milliseconds(5))
    wait(4)
    #expect(!destination.isSuspect)
    wait(1)
    #expect(destination.suspicion == .brief)
    wait(49)
    #expect(fixture.logged.lines.count == lines)
    wait(1)
    #expect(destination.suspicion == .lasting)
    #expect(fixture.cell.load() == before)
    let logged = Array(fixture.logged.lines[lines...])
    #expect(logged.count == 1)
    #expect(logged.allSatisfy { $0.hasPrefix("debug active_node_suspect") })
    respond(0, 200)
    #expect(destination == before.node.map(Destination.active))
  }

  @Test func aProbeThatHasToConnectGetsThreeTimesAsLong() {
    fixture.machine.beganConnecting(fixture.health(of: 0))
    wait(14)
    #expect(!destination.isSuspect)
    wait(1)
    #expect(destination.isSuspect)
  }

  @Test func theLimitFollowsTheRoundTripTime() {
    var timer = ResponseTimer()
    timer.start(now: .zero)
    timer.stop(hasResponse: true, now: .milliseconds(100))
    timer.start(now: .seconds(1))
    #expect(timer.deadline == .milliseconds(1300))
    // A timeout says nothing about the round trip.
    timer.stop(hasResponse: false, now: .seconds(3))
    timer.start(now: .seconds(4))
    #expect(timer.deadline == .milliseconds(4300))
    timer.stop(hasResponse: true, now: .milliseconds(4180))
    timer.start(now: .seconds(5))
    #expect(timer.deadline == .milliseconds(5000 + 110 + 230))
  }

  @Test func oneStallDoesNotHideTheFreezeAfterIt() {
    var timer = ResponseTimer()
    timer.start(now: .zero)
    timer.stop(hasResponse: true, now: .milliseconds(1))
    timer.start(now: .seconds(1))
    timer.stop(hasResponse: true, now: .milliseconds(2500))
    timer.start(now: .seconds(3))
    #expect(timer.deadline.map { $0 < .milliseconds(3020) } == true)
  }

  @Test func aSlowerPathIsLearnedInAFewProbes() {
    var timer = ResponseTimer()
    for (second, milliseconds) in zip(0..., [1, 200, 200, 200, 200]) {
      timer.start(now: .seconds(second))
      timer.stop(hasResponse: true, now: .seconds(second) + .milliseconds(milliseconds))
    }
    timer.start(now: .seconds(9))
    #expect(timer.deadline.map { $0 > .milliseconds(9200) } == true)
  }

  @Test func theSearchDoesNotBeginWithTheSuspicion() {
    wait(254)
    #expect(fixture.machine.decision.selection.nodes[0].health == .active)
    wait(1)
    #expect(fixture.machine.decision.selection.nodes[0].health == .overdue)
  }

  @Test func aNodeStaysSuspectAfterAReload() {
    wait(50)
    fixture.machine.reload(now: fixture.clock.now)
    wait(0)
    #expect(destination.isSuspect)
  }

  @Test func whileAProbeOfAStandbyIsOpenItHoldsUntil28SecondsAfterTheLastResponse() {
    wait(2000)
    respond(0, nil)
    wait(25_899)
    #expect(destination.isSuspect)
    wait(1)
    #expect(!destination.isSuspect)
    #expect(destination.node != nil)
  }

  @Test func aLostNodeIsPublishedWithItsLastConfirmation() {
    respond(0, 200)
    let confirmed = fixture.clock.now.monotonic
    wait(100)
    wait(600)
    respond(0, 429)
    #expect(destination == .missing(lastActive: confirmed))
  }
}
