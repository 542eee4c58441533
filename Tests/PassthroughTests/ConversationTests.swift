import Redirect
import Sys
import Testing

@testable import Passthrough

func at(_ milliseconds: Int) -> MonotonicTime { .zero + .milliseconds(milliseconds) }

/// Writes that are 10 ms apart: a positive size is the client's, a negative one the node's.
func conversation(_ writes: [Int], isTLS: Bool = true) -> Conversation {
  var conversation = Conversation(isTLS: isTLS, now: .zero)
  for (index, bytes) in writes.enumerated() {
    conversation.record(bytes: abs(bytes), from: bytes > 0 ? .client : .node, now: at(10 * index))
  }
  return conversation
}

/// A TLS 1.2 handshake, and one request with its response.
let opening = [500, -3000, 100, -250, 200, -400]

struct ConversationTests {
  @Test(arguments: [
    (opening, 200, true),
    // The handshake, and the first request.
    ([500, -3000], 100, false), ([500, -3000, 100, -250], 200, false),
    // Control frames, from either side.
    (opening, 48, false), (opening + [1000, -35], 1000, false),
    // A request that is not complete, or has no response.
    (opening + [200], 200, false),
    // Batches of control frames in a download and in an upload.
    (opening + [200, -32_768], 96, false), (opening + [32_768, -140], 1448, false),
    // Small requests after a transfer.
    (opening + [200, -32_768, 200, -400], 200, true),
  ])
  func nextRequest(writes: [Int], bytes: Int, isNext: Bool) {
    #expect(conversation(writes).isNextRequest(bytes: bytes, now: at(10 * writes.count)) == isNext)
  }

  @Test func aNextRequestFollowsAPause() {
    let plain = conversation([100, -400], isTLS: false)
    #expect(!plain.isNextRequest(bytes: 100, now: at(11)))
    #expect(plain.isNextRequest(bytes: 100, now: at(12)))
  }

  @Test func anAcknowledgementLeavesTheNodeAsTheLastSender() {
    #expect(conversation(opening + [35]).lastSender == .node)
    #expect(conversation([100, -400, 35], isTLS: false).lastSender == .client)
    var later = conversation(opening)
    later.record(bytes: 39, from: .client, now: at(1000))
    #expect(later.lastSender == .client)
  }
}

struct RetirementTests {
  private let idle = conversation(opening)
  private let waiting = conversation(opening + [200])

  @Test(arguments: [
    (NodeState?.some(.standby), false, Retirement?.some(.standby(since: .zero))),
    (.active, true, .standby(since: .zero)), (nil, true, .standby(since: .zero)),
    (.sealed, false, .immediate), (.unreachable, false, .immediate), (.critical, true, .immediate),
    (.critical, false, nil), (.active, false, nil), (.rateLimited, false, nil), (nil, false, nil),
  ])
  func onlyWhatIsKnownEndsARelay(state: NodeState?, hasSuccessor: Bool, expected: Retirement?) {
    #expect(Retirement(state, hasSuccessor: hasSuccessor, waiting, now: .zero) == expected)
    let withoutRequest = Retirement(state, hasSuccessor: hasSuccessor, idle, now: .zero)
    #expect(withoutRequest == expected.map { _ in .immediate })
  }

  @Test func aStandbyGetsOneSecondToRespond() {
    let retirement = Retirement.standby(since: at(40))
    #expect(retirement.closeTime(waiting, isBlocked: false) == at(1040))
    #expect(retirement.closeTime(idle, isBlocked: false) == at(70))
  }

  @Test func aStopWaitsForTheNodeAndForASlowReader() {
    #expect(Retirement.stop.closeTime(idle, isBlocked: false) == at(1050))
    #expect(Retirement.stop.closeTime(idle, isBlocked: true) == nil)
    #expect(Retirement.stop.closeTime(waiting, isBlocked: false) == nil)
  }
}
