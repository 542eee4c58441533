import Sys
import Testing

@testable import Frontend

struct ConnectionBudgetTests {
  private func limit(
    _ descriptors: Int, _ bytes: UInt64?, each: Int = 1 << 20, requested: Int? = nil
  ) -> ConnectionBudget {
    ConnectionBudget(
      descriptors: descriptors, memory: bytes.map { MemoryLimit(bytes: $0, source: "memory") },
      bytesEach: each, requested: requested)
  }

  @Test func theLowerOfTheMemoryAndDescriptorLimitsApplies() {
    let byMemory = limit(1000, 1 << 30)
    #expect(byMemory.connections == 896)
    #expect(byMemory.source == "memory")
    let byDescriptors = limit(500, 1 << 30)
    #expect(byDescriptors.connections == 500)
    #expect(byDescriptors.source == "RLIMIT_NOFILE")
    #expect(!byMemory.exceedsMemory)
    #expect(!byDescriptors.exceedsMemory)
  }

  @Test(arguments: [UInt64(0), 1, 4096, 1 << 20, 128 << 20])
  func tinyMemoryAllowsTheMinimum(bytes: UInt64) {
    #expect(limit(1000, bytes).connections == 64)
    #expect(limit(3, bytes).connections == 3)
  }

  @Test(arguments: [UInt64.max, 1 << 62, 9_223_372_036_854_771_712])
  func withHugeMemoryTheDescriptorLimitApplies(bytes: UInt64) {
    #expect(limit(Int.max, bytes, each: 1).connections > 1 << 60)
    #expect(limit(65_000, bytes).connections == 65_000)
  }

  @Test func aMinimumThatDoesNotFitExceedsMemory() {
    #expect(limit(1000, 127 << 20).exceedsMemory)
    #expect(!limit(1000, 128 << 20).exceedsMemory)
  }

  @Test(arguments: [(3, 128, nil), (4, 128, 2), (16, 1024, 4), (16, 4096, nil)])
  func manyWorkersShareArenasIfMemoryIsSmall(workers: Int, mebibytes: UInt64, arenas: Int?) {
    #expect(limit(1000, mebibytes << 20).arenasMax(workers: workers) == arenas)
  }

  @Test func withUnknownMemoryTheDescriptorLimitApplies() {
    #expect(limit(77, nil).connections == 77)
    #expect(limit(77, nil).byMemory == nil)
    #expect(!limit(77, nil, requested: 70).exceedsMemory)
  }

  @Test func aRequestedLimitAppliesAndIsChecked() {
    let tooHigh = limit(10_000, 1 << 30, requested: 897)
    #expect(tooHigh.connections == 897)
    #expect(tooHigh.source == "--max-connections")
    #expect(tooHigh.exceedsMemory)
    #expect(tooHigh.byMemory == 896)
    #expect(!limit(10_000, 1 << 30, requested: 896).exceedsMemory)
  }

  @Test(arguments: [false, true]) func halfAGibibyteGivesTwoThousand(hasClientCertificates: Bool) {
    let each = FrontendLimits().connectionBytesMax(hasClientCertificates: hasClientCertificates)
    #expect(limit(65_000, 512 << 20, each: each).connections >= 2000)
  }

  @Test func theWorstCaseFollowsFromTheLimits() {
    var limits = FrontendLimits()
    #expect(limits.connectionBytesMax(hasClientCertificates: false) == 208 << 10)
    #expect(limits.connectionBytesMax(hasClientCertificates: true) == 224 << 10)
    limits.message.headBytesMax += 100
    #expect(limits.connectionBytesMax(hasClientCertificates: false) == (208 << 10) + 100)
    limits.message.headBytesMax = 128
    // The handshake's share stays the same.
    #expect(limits.connectionBytesMax(hasClientCertificates: false) == (96 + 32 + 64) << 10)
  }
}
