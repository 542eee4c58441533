@testable import Daemon
import Serving
import Sys
import Testing

struct ShutdownSequenceTests {
  private let sequence = ShutdownSequence(
    drainDelay: .seconds(10), timeout: .seconds(20),
    quickRestart: QuickRestart(
      settingsDigest: "running", hasPassthroughPort: false, hasActivatedClientPorts: true))
  private let schedule = StopSchedule(start: .zero + .seconds(10), timeout: .seconds(20))

  private func next(
    after stage: Lifecycle.Stage, open: ShutdownSequence.OpenPorts, now: MonotonicTime
  ) -> Lifecycle.Stage? {
    sequence.next(after: stage, open: open, destination: .missing(lastActive: nil), now: now)?.stage
  }

  /// The stages that follow a drain, by the second in which each begins.
  private func stages(relaysEndAt relaysEnd: Int, isFinal: Bool = true) -> [Int: Lifecycle.Stage] {
    var stage = Lifecycle.Stage.draining(since: .zero, isFinal: isFinal)
    var stages: [Int: Lifecycle.Stage] = [:]
    for second in 0...60 {
      let now = MonotonicTime.zero + .seconds(second)
      let open = ShutdownSequence.OpenPorts(redirects: true, relays: second < relaysEnd)
      guard let next = next(after: stage, open: open, now: now) else { continue }
      stages[second] = next
      stage = next
    }
    return stages
  }

  @Test func withoutRelaysThePortsCloseAfterTheDrain() {
    #expect(stages(relaysEndAt: 0) == [10: .stopping(schedule), 30: .forceClosing])
  }

  @Test(arguments: [(14, 14), (60, 29)])
  func relaysKeepThePortsOpenUntilTheLastSecondAtMost(relaysEnd: Int, portsClose: Int) {
    let expected: [Int: Lifecycle.Stage] = [
      10: .finishingRelays(schedule), portsClose: .stopping(schedule), 30: .forceClosing,
    ]
    #expect(stages(relaysEndAt: relaysEnd) == expected)
  }

  @Test func aRestartKeepsTheHealthPortUntilTheClientsHaveLeft() {
    func next(hasClients: Bool, at now: MonotonicTime) -> Lifecycle.Stage? {
      let open = ShutdownSequence.OpenPorts(redirects: hasClients, relays: false)
      return self.next(after: .restarting(schedule, keepsHolds: true), open: open, now: now)
    }
    #expect(next(hasClients: true, at: schedule.lastSecond) == nil)
    #expect(next(hasClients: false, at: schedule.lastSecond) == .stopping(schedule))
    #expect(next(hasClients: true, at: schedule.deadline) == .stopping(schedule))
  }

  @Test func anOperatorsDrainNeverEndsByItself() {
    #expect(stages(relaysEndAt: 0, isFinal: false).isEmpty)
  }
}
