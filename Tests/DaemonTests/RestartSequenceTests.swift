import Handover
import Redirect
import Serving
import Sys
import Testing

@testable import Daemon

/// Whether a signal leads to a quick restart or to a drain, and when. The signal comes at 100 s.
struct RestartSequenceTests {
  private typealias Step = ShutdownSequence.Step

  private let sequence = ShutdownSequence(
    drainDelay: .seconds(10), timeout: .seconds(20),
    quickRestart: QuickRestart(
      settingsDigest: "running", hasPassthroughPort: false, hasActivatedClientPorts: true))
  private let lifecycle = Lifecycle(log: .silent)
  private let node: ActiveNode

  init() throws {
    let target = try #require(RedirectTarget(scheme: .https, host: "a", port: 8200))
    node = ActiveNode(target: target, name: "a")
  }

  private func time(_ seconds: Double) -> MonotonicTime { .zero + .seconds(seconds) }

  @discardableResult
  private func signal(
    permit: RestartPermit? = .verifiedBySetup, hasConnections: Bool = true,
    destination: Destination? = nil
  ) -> Step {
    let step = sequence.first(
      after: lifecycle.stage, permit: permit, hasConnections: hasConnections,
      destination: destination ?? .active(node), now: time(100))
    lifecycle.enter(step.stage)
    return step
  }

  private func next(at seconds: Double, _ destination: Destination) -> Step? {
    let open = ShutdownSequence.OpenPorts(redirects: true, relays: false)
    return sequence.next(
      after: lifecycle.stage, open: open, destination: destination, now: time(seconds))
  }

  private func restart(at seconds: Double, keepsHolds: Bool = true) -> Step {
    let schedule = StopSchedule(start: time(seconds), timeout: .seconds(20))
    return Step(stage: .restarting(schedule, keepsHolds: keepsHolds))
  }

  private func drain(since seconds: Double, _ reason: DrainReason?) -> Step {
    Step(stage: .draining(since: time(seconds), isFinal: true), drainReason: reason)
  }

  // MARK: At the signal

  @Test func withoutAConnectionTheStopBeginsAtOnce() {
    #expect(signal(hasConnections: false) == restart(at: 100))
  }

  @Test func withoutATargetTheStopBeginsAtOnceAndEndsTheHolds() {
    #expect(signal(destination: .missing(lastActive: nil)) == restart(at: 100, keepsHolds: false))
  }

  @Test func withoutAPermitItIsAPlainStop() {
    #expect(signal(permit: nil) == drain(since: 100, nil))
  }

  @Test func changedSettingsDrain() {
    #expect(signal(permit: .settings(digest: "next")) == drain(since: 100, .changedSettings))
  }

  @Test func aFailoverDrains() {
    #expect(signal(destination: .suspect(node)) == drain(since: 100, .failover))
  }

  @Test(arguments: [true, false]) func aDrainThatHasBegunKeepsItsTime(hasPermit: Bool) {
    lifecycle.setDraining(true, now: time(95))
    let step = signal(permit: hasPermit ? .verifiedBySetup : nil)
    #expect(step == drain(since: 95, hasPermit ? .drainHasBegun : nil))
  }

  // MARK: The preparation

  @Test func responsesCloseTheirConnectionsForThreeSecondsBeforeTheStop() {
    signal()
    #expect(lifecycle.isRestarting)
    #expect(!lifecycle.isDraining)
    #expect(next(at: 102.999, .active(node)) == nil)
    #expect(next(at: 103, .active(node)) == restart(at: 103))
  }

  /// A pause makes the node suspect too.
  @Test func aSuspectNodeLeadsToAWholeDrain() {
    signal()
    #expect(next(at: 103, .suspect(node)) == drain(since: 103, .failover))
  }

  @Test func aLostNodeLeadsToAWholeDrain() {
    signal()
    #expect(next(at: 103, .missing(lastActive: time(101))) == drain(since: 103, .failover))
  }

  @Test func neitherJitterNorAFinishedFailoverLeadsToADrain() throws {
    signal()
    #expect(next(at: 101, .missing(lastActive: time(100))) == nil)
    let target = try #require(RedirectTarget(scheme: .https, host: "b", port: 8200))
    #expect(next(at: 103, .active(ActiveNode(target: target, name: "b"))) == restart(at: 103))
    #expect(next(at: 103, .brieflySuspect(node)) == restart(at: 103))
  }

  @Test func anOperatorsDrainIsFinished() {
    signal()
    lifecycle.setDraining(true, now: time(101))
    #expect(next(at: 103, .active(node)) == drain(since: 101, .drainHasBegun))
  }

  /// The supervisor exits at a signal in a final stage.
  @Test func aFurtherSignalIsASecondSignal() {
    signal()
    #expect(lifecycle.stage.isFinal)
  }

  @Test func systemdIsAskedForEnoughTimeToDrainAfterwards() {
    #expect(sequence.timeMax(from: signal().stage) == .seconds(33))
    #expect(sequence.timeMax(from: drain(since: 100, nil).stage) == .seconds(30))
  }
}
