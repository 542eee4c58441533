import Sys
import Testing

/// `scripts/simulate --setup` runs more and longer histories than these.
@Suite struct SetupSimulationTests {
  @Test func everyHistoryKeepsThePromises() throws {
    let environment = processEnvironment()
    let first = environment["SIMULATION_SEED"].flatMap { UInt64($0) } ?? 1
    let count = environment["SIMULATION_LIVES"].flatMap { UInt64($0) } ?? 2
    let length = environment["SIMULATION_LIVES"] == nil ? 4 : 6
    let material = try SetupHistory.Material()
    for seed in first..<first + count {
      try SetupHistory(seed: seed, material: material).run(length: length)
    }
  }
}
