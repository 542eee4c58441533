import Redirect
import Serving
import Sys
import Testing

@testable import Passthrough

func at(_ milliseconds: Int) -> MonotonicTime { .zero + .milliseconds(milliseconds) }

/// - Parameter writes: who sent something, by milliseconds since the connection was made.
private func activity(_ writes: KeyValuePairs<Int, Relay.Side>, isTLS: Bool = true) -> Activity {
  var activity = Activity(isTLS: isTLS, connectedAt: .zero)
  for (time, side) in writes { activity.record(from: side, now: at(time)) }
  return activity
}

/// The handshake, the first request, and then the session ticket.
private let firstRequest = activity([0: .client, 30: .node, 31: .client, 61: .node])
private let laterRequest = activity([0: .client, 30: .node, 2000: .client])
private let laterResponse = activity([0: .client, 30: .node, 2000: .client, 2030: .node])

struct FailoverTests {
  private var retirement = Retirement()

  init() {
    retirement.failover = Failover(state: .sealed, hasSuccessor: true, after: nil, now: at(2000))
  }

  @Test func aRequestInFlightGetsTheWholeGrace() {
    for request in [firstRequest, laterRequest] {
      #expect(retirement.closeTime(request, isBlocked: false) == at(7000))
      #expect(!retirement.withholdsRequests(request, now: at(2100)))
    }
  }

  @Test func aResponseIsTheLastOne() {
    #expect(retirement.withholdsRequests(laterResponse, now: at(2031)))
    #expect(retirement.closeTime(laterResponse, isBlocked: false) == at(2080))
    #expect(retirement.closeTime(laterResponse, isBlocked: true) == at(7000))
  }

  @Test mutating func aPauseIsLongerThanARoundTrip() {
    retirement.setRoundTripTime(.milliseconds(100))
    #expect(retirement.closeTime(laterResponse, isBlocked: false) == at(2280))
  }
}

struct StopTests {
  private var retirement = Retirement()

  init() { retirement.stop = StopSchedule(start: .zero, timeout: .seconds(20)) }

  @Test func aQuietRelayClosesAfterHalfOfTheTimeout() {
    #expect(retirement.closeTime(firstRequest, isBlocked: false) == at(10_061))
    #expect(retirement.closeTime(laterResponse, isBlocked: false) == at(12_030))
  }

  @Test func aRelayThatIsBlockedOrAwaitsAResponseIsNeverQuiet() {
    #expect(retirement.closeTime(laterResponse, isBlocked: true) == nil)
    #expect(retirement.closeTime(laterRequest, isBlocked: false) == nil)
    #expect(retirement.closeTime(activity([0: .client]), isBlocked: false) == nil)
  }

  @Test func aPollingClientIsServedUntilTheLastSecond() {
    let polling = activity([18_500: .client, 18_530: .node])
    #expect(retirement.closeTime(polling, isBlocked: false) == at(19_000))
    #expect(!retirement.withholdsRequests(polling, now: at(18_999)))
    #expect(retirement.withholdsRequests(polling, now: at(19_000)))
  }

  @Test func onlyATLSClientSendsAcknowledgements() {
    let writes: KeyValuePairs<Int, Relay.Side> = [17_000: .node, 17_030: .client]
    #expect(retirement.closeTime(activity(writes), isBlocked: false) == at(19_875))
    #expect(retirement.closeTime(activity(writes, isTLS: false), isBlocked: false) == nil)
  }
}
