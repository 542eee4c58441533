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

  @Test func afterEveryHistoryTheSyncAndTheManualsProceduresWork() throws {
    let count = lives ?? (Seeds.runsAll ? 10 : 1)
    let material = try FollowingMaterial()
    var outcomes: Set<FollowingSite.Outcome> = []
    for seed in first..<first + count {
      let history = FollowingHistory(seed: seed, material: material)
      #expect(throws: Never.self) { try history.run(length: 10) }
      outcomes.formUnion(history.site.outcomes)
    }
    // The first ten histories reach every outcome, and any other ten may not.
    let unreached = Set(FollowingSite.Outcome.allCases).subtracting(outcomes)
    #expect(first > 1 || count < 10 || unreached.isEmpty, "\(unreached)")
  }
}
