import Redirect
import Sys
import TestSupport
import Testing

@Suite("The cell between discovery and the workers")
struct ActiveNodeCellTests {
  private let clock = ManualClock()
  private let cell: ActiveNodeCell

  init() {
    cell = ActiveNodeCell(status: DiscoveryStatus(source: .consul), time: clock.source)
  }

  @Test("Publishing the same node again wakes no worker")
  func unchanged() throws {
    let wakeups = Counter()
    cell.observe { wakeups.add() }
    #expect(cell.publish(try node("a")))
    let since = cell.load().since
    clock.advance(by: .seconds(5))
    #expect(!cell.publish(try node("a")))
    #expect(cell.load().since == since)
    #expect(wakeups.value == 1)
    #expect(cell.publish(nil))
    #expect(!cell.publish(nil))
    #expect(wakeups.value == 2)
    #expect(cell.load().previous == (try node("a")))
  }

  @Test("The first publication is a change, even without a node")
  func none() {
    #expect(cell.publish(nil))
    #expect(!cell.publish(nil))
  }

  @Test("The last ten changes are remembered, with those that were made while discovery hung")
  func changes() throws {
    cell.publish(try node("a"))
    clock.advance(by: .seconds(5))
    #expect(cell.overrideState(.expired, because: "it hangs"))
    #expect(cell.overrideState(nil))
    #expect(cell.load().changes.map { $0.node?.name } == ["a", nil, "a"])
    #expect(cell.load().changes.last?.time == clock.source.now())
    for number in 0..<20 { cell.publish(try node("\(number)")) }
    #expect(cell.load().changes.map { $0.node?.name } == (10..<20).map { "\($0)" })
  }

  @Test("While discovery hangs, its status is overridden, and its node can be withdrawn")
  func hangs() throws {
    let first = try node("a")
    let wakeups = Counter()
    cell.observe { wakeups.add() }
    let latest = Latest(of: cell.destination)
    cell.report(DiscoveryStatus(source: .consul, state: .current))
    cell.publish(first)
    #expect(!cell.overrideState(nil))
    #expect(cell.overrideState(.silent, because: "it hangs"))
    #expect(!cell.overrideState(.silent, because: "it hangs"))
    #expect(cell.load().status.state == .silent)
    #expect(cell.load().status.lastError == "it hangs")
    #expect(latest.refresh())
    #expect(latest.value.node == first)
    #expect(cell.overrideState(.expired, because: "it hangs"))
    #expect(latest.refresh())
    #expect(latest.value.node == nil)
    #expect(cell.load().node == nil)
    #expect(cell.load().previous == first)
    #expect(cell.overrideState(nil))
    #expect(latest.refresh())
    #expect(latest.value.node == first)
    #expect(cell.load().status.state == .current)
    #expect(wakeups.value == 4)
  }

  @Test("What discovery publishes counts at once, even if it was thought to hang")
  func publishesAfterAll() throws {
    cell.publish(try node("a"))
    #expect(cell.overrideState(.expired, because: "it hangs"))
    #expect(cell.publish(try node("b")))
    #expect(cell.destination.load().node == (try node("b")))
    #expect(cell.load().node == (try node("b")))
  }

  @Test("If discovery publishes a node and hangs again, the node can be withdrawn as well")
  func hangsAgain() throws {
    cell.publish(try node("a"))
    #expect(cell.overrideState(.expired, because: "it hangs"))
    var status = DiscoveryStatus(source: .consul, state: .current)
    status.lastKnown = clock.source.now()
    cell.report(status)
    cell.publish(try node("b"))
    // The new node has just been confirmed, and can be used for the whole stale limit.
    #expect(cell.load().status.lastKnown == clock.source.now())
    #expect(cell.overrideState(.expired, because: "it hangs"))
    #expect(cell.load().node == nil)
    #expect(cell.destination.load().node == nil)
    #expect(!cell.overrideState(.expired, because: "it hangs"))
  }

  @Test("A status report leaves the published node as it is")
  func report() throws {
    cell.publish(try node("a"))
    let latest = Latest(of: cell.destination)
    cell.report(DiscoveryStatus(source: .consul, state: .silent, lastError: "refused"))
    #expect(!latest.refresh())
    #expect(latest.value.node == (try node("a")))
    #expect(cell.load().node == latest.value.node)
    #expect(cell.load().status.lastError == "refused")
  }
}
