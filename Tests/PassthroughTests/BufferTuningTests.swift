import Sys
import Testing

@testable import Passthrough

private let mebibyte = 1 << 20

struct BufferTuningTests {
  private let budget = BufferBudget(
    bytes: 12 * mebibyte,
    autotuningMax: SocketBuffers(sendBytes: 4 * mebibyte, receiveBytes: 6 * mebibyte))

  private func mode(
    _ tuning: inout BufferTuning, _ bytes: Int, at time: Int, isBlocked: Bool = false
  ) -> BufferTuning.Mode {
    _ = tuning.update(bytes: bytes, isBlocked: isBlocked, budget, now: at(time))
    return tuning.mode
  }

  @Test func smallRequestsReserveNothing() {
    var tuning = BufferTuning()
    for time in 0..<1000 { #expect(mode(&tuning, 2000, at: time * 100) == .initial) }
    #expect(budget.chargedBytes == 0)
  }

  @Test func aReservationGoesToTheNextFlowAfterASlowSecond() {
    var first = BufferTuning()
    var second = BufferTuning()
    #expect(mode(&first, mebibyte, at: 0) == .autotuned)
    #expect(first.deadline == at(1000))
    #expect(mode(&second, mebibyte, at: 0) == .fixed)
    // Its buffers are still full.
    #expect(mode(&first, 0, at: 1000, isBlocked: true) == .autotuned)
    #expect(mode(&first, 0, at: 2000) == .fixed)
    first.charge(receiveBytes: 2 * mebibyte, to: budget)
    #expect(mode(&second, mebibyte, at: 2000) == .autotuned)
  }

  @Test(arguments: [6 * mebibyte, nil])
  func aGrownReceiveBufferStaysChargedUntilItsSocketCloses(receiveBytes: Int?) {
    var first = BufferTuning()
    var second = BufferTuning()
    #expect(mode(&first, mebibyte, at: 0) == .autotuned)
    #expect(mode(&first, 0, at: 1000) == .fixed)
    first.charge(receiveBytes: receiveBytes, to: budget)
    #expect(budget.chargedBytes == 6 * mebibyte - (128 << 10))
    #expect(mode(&second, mebibyte, at: 1000) == .fixed)
    #expect(mode(&first, mebibyte, at: 2000) == .autotuned)
    first.release(budget)
    #expect(budget.chargedBytes == 0)
  }
}
