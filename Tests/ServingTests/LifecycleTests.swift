import Sys
import Telemetry
import Testing

@testable import Serving

struct LifecycleTests {
  private let lifecycle = Lifecycle(log: .silent)

  @Test func theLastDrainCannotBeCancelled() {
    lifecycle.enter(.draining(since: .zero, isFinal: true))
    #expect(!lifecycle.setDraining(false, now: .zero))
    #expect(lifecycle.setDraining(true, now: .zero + .seconds(5)))
    #expect(lifecycle.stage == .draining(since: .zero, isFinal: true))
    #expect(lifecycle.isDraining)
  }

  @Test func aDrainInARestartsPreparationFailsHealthAtOnceAndCannotBeCancelled() {
    let end = MonotonicTime.zero + .seconds(3)
    let start = MonotonicTime.zero + .seconds(1)
    lifecycle.enter(.preparingRestart(until: end, drainStart: nil))
    #expect(!lifecycle.isDraining)
    #expect(lifecycle.setDraining(true, now: start))
    #expect(lifecycle.isDraining)
    #expect(!lifecycle.setDraining(false, now: start))
    #expect(lifecycle.setDraining(true, now: end))
    #expect(lifecycle.stage == .preparingRestart(until: end, drainStart: start))
  }

  @Test func theEndOfAStallDoesNotEndADrain() {
    lifecycle.setStalled(true)
    #expect(lifecycle.isDraining)
    #expect(lifecycle.stage == .running)
    lifecycle.setDraining(true, now: .zero)
    lifecycle.setStalled(false)
    #expect(lifecycle.isDraining)
    lifecycle.setDraining(false, now: .zero)
    #expect(!lifecycle.isDraining)
  }
}

struct ConnectionSlotsTests {
  @Test func aConnectionTakesASlotOfTheParentToo() {
    let parent = ConnectionSlots(3, within: nil, loops: [])
    let child = ConnectionSlots(2, within: parent, loops: [])
    #expect(child.tryAcquire())
    #expect(child.tryAcquire())
    #expect(!child.tryAcquire())
    #expect(parent.inUse == 2)
    #expect(!child.requestEvictionByParent())
    child.release()
    #expect(parent.tryAcquire())
    #expect(parent.tryAcquire())
    #expect(!child.tryAcquire())
    #expect(child.inUse == 1)
    #expect(child.requestEvictionByParent())
    // The child then evicts a connection of its own, or reports the limit.
    #expect(!child.requestEvictionByParent())
    var evictions = 0
    for _ in 0..<3 {
      parent.serveEvictionRequest {
        evictions += 1
        return evictions == 2
      }
    }
    #expect(evictions == 2)
  }
}
