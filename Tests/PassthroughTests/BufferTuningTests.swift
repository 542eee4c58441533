import Sys
import Testing

@testable import Passthrough

struct BufferTuningTests {
  private let permits = Semaphore(1)

  private func mode(
    _ tuning: inout BufferTuning, _ bytes: Int, at time: Int, isBlocked: Bool = false
  ) -> BufferTuning.Mode {
    _ = tuning.update(bytes: bytes, isBlocked: isBlocked, permits: permits, now: at(time))
    return tuning.mode
  }

  @Test func smallRequestsNeedNoPermit() {
    var tuning = BufferTuning()
    for time in 0..<1000 { #expect(mode(&tuning, 2000, at: time * 100) == .initial) }
  }

  @Test func aPermitGoesToTheNextFlowAfterASlowSecond() {
    var (first, second) = (BufferTuning(), BufferTuning())
    #expect(mode(&first, 1 << 20, at: 0) == .autotuned && first.deadline == at(1000))
    #expect(mode(&second, 1 << 20, at: 0) == .fixed)
    // Its buffers are still full.
    #expect(mode(&first, 0, at: 1000, isBlocked: true) == .autotuned)
    #expect(mode(&first, 0, at: 2000) == .fixed && first.deadline == nil)
    #expect(mode(&second, 1 << 20, at: 2000) == .autotuned && permits.inUse == 1)
  }
}
