import Sys
import TestSupport
import Testing

/// `scripts/simulate --setup` runs more and longer histories than these.
@Suite struct SetupSimulationTests {
  private static let environment = processEnvironment()
  private let first = environment["SIMULATION_SEED"].flatMap { UInt64($0) } ?? 1
  private let lives = environment["SIMULATION_LIVES"].flatMap { UInt64($0) }

  @Test func everyHistoryKeepsThePromises() throws {
    let count = lives ?? (Seeds.runsAll ? 2 : 1)
    var length = Seeds.runsAll ? 4 : 2
    if lives != nil { length = 6 }
    let material = try SetupHistory.Material()
    for seed in first..<first + count {
      try SetupHistory(seed: seed, material: material).run(length: length)
    }
  }

  @Test func everyCopyEqualsItsSourceOrIsRefused() throws {
    let count = lives ?? (Seeds.runsAll ? 6 : 1)
    let material = try FollowingHistory.Material()
    var outcomes: Set<FollowingHistory.Outcome> = []
    for seed in first..<first + count {
      let history = FollowingHistory(seed: seed, material: material)
      try history.run(length: 30)
      outcomes.formUnion(history.outcomes)
    }
    #expect(count < 6 || outcomes == Set(FollowingHistory.Outcome.allCases))
  }
}
