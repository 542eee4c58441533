import Testing

@testable import Daemon

struct MemoryTrimTests {
  @Test(arguments: [(751, 40, false), (750, 40, true), (1000, 49, false), (1000, 50, true)])
  func isDueAfterAQuarterHaveClosedOrGrowthByAQuarter(
    connections: Int, mebibytes: UInt64, isDue: Bool
  ) {
    var trim = MemoryTrim()
    trim.didTrim(connections: 1000, residentBytes: 40 << 20)
    let result = trim.isDue(connections: connections, residentBytes: mebibytes << 20)
    #expect(result == isDue)
  }

  @Test func isDueAfterABurstThatWasTrimmedHalfWay() {
    var trim = MemoryTrim()
    trim.didTrim(connections: 650, residentBytes: 40 << 20)
    let isDue = trim.isDue(connections: 450, residentBytes: 47 << 20)
    #expect(isDue)
  }
}
