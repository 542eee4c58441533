@testable import Serving
import Sys
import Testing

@Suite("A listener's health follows from its recent connections")
struct ListenerFailureDetectorTests {
  private final class Listener {
    private var detector = ListenerFailureDetector()
    private var totals: [Outcome: UInt64] = [:]
    private var now = MonotonicTime.zero

    func problem(_ cause: Outcome) -> ListenerProblem {
      let rate = detector.perSecond(cause, now: now)
      return ListenerProblem(listener: "public", cause: cause, failuresPerSecond: rate)
    }

    /// Counts these outcomes in each second. Returns the cause of the problem at the end, if any.
    @discardableResult
    func run(seconds: Int, _ counts: [Outcome: UInt64] = [:]) -> Outcome? {
      var cause: Outcome?
      for _ in 0..<seconds {
        totals.merge(counts, uniquingKeysWith: +)
        now = now + .seconds(1)
        cause = detector.update(totals, now: now)
      }
      return cause
    }
  }

  @Test(
    "An outage shows within ten seconds, and so does its end", arguments: [1, 1000] as [UInt64])
  func outage(rate: UInt64) {
    let listener = Listener()
    #expect(listener.run(seconds: 30, [.served: 1000]) == nil)
    #expect(listener.run(seconds: 7, [.plainHTTP: rate]) == .plainHTTP)
    #expect(listener.run(seconds: 7, [.served: 1]) == nil)
  }

  @Test("The advice for a node that closes relays also holds without a PROXY header")
  func closingNode() {
    let advice = Outcome.nodeClosed.explanation
    #expect(advice.contains("if we send a PROXY header") && !advice.contains("protocol off"))
  }

  @Test("Only frequent failures are critical", arguments: [(1, true), (29, false)])
  func severity(pause: Int, isCritical: Bool) {
    let listener = Listener()
    for _ in 1...10 {
      listener.run(seconds: pause)
      listener.run(seconds: 1, [.plainHTTP: 1])
    }
    #expect(listener.problem(.plainHTTP).isCritical == isCritical)
  }

  @Test("Five failures in a row are enough, however slowly they come")
  func slow() {
    let listener = Listener()
    listener.run(seconds: 1, [.served: 1])
    for count in 1...5 {
      listener.run(seconds: 30)
      #expect(listener.run(seconds: 1, [.full: 1]) == (count == 5 ? .full : nil))
    }
  }

  @Test(
    "Scanners beside working clients raise no alarm", arguments: [Outcome.served, .servedAgain])
  func scanners(success: Outcome) {
    #expect(Listener().run(seconds: 30, [success: 1, .badRequest: 10, .plainHTTP: 10]) == nil)
  }

  @Test("Busy established connections do not hide that new ones fail")
  func established() {
    let counts: [Outcome: UInt64] = [.servedAgain: 5000, .certificateRejected: 20]
    #expect(Listener().run(seconds: 7, counts) == .certificateRejected)
  }

  @Test("A problem expires when the traffic stops")
  func expiry() {
    let listener = Listener()
    listener.run(seconds: 1, [.nodeClosed: 5])
    #expect(listener.run(seconds: 59) == .nodeClosed)
    #expect(listener.run(seconds: 1) == nil)
  }
}
