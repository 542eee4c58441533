import Sys
import Testing

@testable import Frontend

struct HandshakeQueueTests {
  private final class Fixture {
    var queue = HandshakeQueue(delayTarget: .milliseconds(50))
    var now = MonotonicTime.zero

    func push(_ slots: some Sequence<Int>, _ client: ClientClass = .light, isStarted: Bool = false)
    {
      for slot in slots { queue.push(slot, client, isStarted: isStarted, now: now) }
    }

    func pop(_ count: Int) -> [Int] { (0..<count).compactMap { _ in queue.pop(now: now) } }
    func advance(_ milliseconds: Int) { now = now + .milliseconds(milliseconds) }
  }

  private let fixture = Fixture()

  @Test func isFIFOUpToTheDelayTarget() {
    fixture.push(0..<4)
    fixture.advance(50)
    #expect(fixture.pop(3) == [0, 1, 2])
    #expect(!fixture.queue.isCongested)
  }

  @Test func isLIFOAfterTheDelayTargetUntilEmptyAndDropsNothing() {
    fixture.push(0..<3)
    fixture.advance(51)
    #expect(fixture.pop(1) == [2])
    #expect(fixture.queue.congestedSince == fixture.now)
    fixture.push(3..<5)
    #expect(fixture.pop(9) == [4, 3, 1, 0])
    #expect(!fixture.queue.isCongested)
    fixture.push(5..<7)
    #expect(fixture.pop(2) == [5, 6])
  }

  @Test func congestionEndsWhenTheQueueIsEmpty() {
    fixture.push(0..<2)
    fixture.advance(51)
    #expect(fixture.pop(1) == [1])
    fixture.queue.remove(0)
    #expect(!fixture.queue.isCongested)
    #expect(fixture.pop(1) == [])
  }

  @Test func sixLightClientsRunForEachHeavyOne() {
    fixture.push(100..<200, .heavy)
    fixture.push(0..<60)
    #expect(fixture.pop(70).count { $0 >= 100 } == 10)
    #expect(fixture.pop(90) == Array(110..<200))
  }

  @Test func startedHandshakesComeFirstInTheirClassAndThenHealthCheckers() {
    fixture.push([0], .heavy)
    fixture.push([1], .heavy, isStarted: true)
    fixture.push([2])
    fixture.push([3], .healthChecker)
    fixture.push([4, 5], isStarted: true)
    fixture.advance(51)
    #expect(fixture.pop(6) == [4, 5, 3, 2, 1, 0])
  }

  @Test func theOldestHeavyClientHelloIsShedFirst() {
    fixture.push([0], .healthChecker)
    fixture.push([1], .heavy, isStarted: true)
    #expect(fixture.queue.leastPromising == nil)
    fixture.push([2, 3])
    #expect(fixture.queue.leastPromising == 2)
    fixture.push([4, 5], .heavy)
    #expect(fixture.queue.leastPromising == 4)
  }
}

struct ClientRateTests {
  private let rates = ClientRate()
  private let client = SocketAddress(ipv4: 1, port: 1)

  private func connect(_ count: Int, every milliseconds: Int, from start: Int = 1) -> [ClientClass]
  {
    (0..<count).map {
      rates.classify(client, now: .zero + .seconds(start) + .milliseconds(milliseconds * $0))
    }
  }

  @Test func aBurstOfFourIsLight() {
    #expect(connect(5, every: 0) == [.light, .light, .light, .light, .heavy])
  }

  @Test func twoASecondStayLightAndThreeDoNot() {
    #expect(connect(100, every: 500).allSatisfy { $0 == .light })
    #expect(connect(100, every: 333, from: 100).suffix(80).allSatisfy { $0 == .heavy })
  }

  @Test func anyClientIsLightAgainAfterFourSeconds() {
    #expect(connect(10_000, every: 0).last == .heavy)
    #expect(connect(1, every: 0, from: 5) == [.light])
  }

  @Test func aHealthCheckerKeepsItsPriorityWhileItIsLight() {
    rates.noteHealthCheck(by: client, now: .zero)
    #expect(connect(5, every: 0).suffix(2) == [.healthChecker, .heavy])
    #expect(connect(2, every: 2000, from: 599) == [.healthChecker, .light])
  }
}
