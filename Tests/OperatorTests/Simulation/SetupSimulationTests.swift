import Sys
import TestSupport
import Testing

/// `scripts/simulate --setup` runs more and longer histories than these.
@Suite struct SetupSimulationTests {
  private static let environment = processEnvironment()
  private let givenSeed = environment["SIMULATION_SEED"].flatMap { UInt64($0) }
  private let lives = environment["SIMULATION_LIVES"].flatMap { UInt64($0) }

  @Test func everyHistoryKeepsThePromises() throws {
    let first = givenSeed ?? 1
    let count = lives ?? (Seeds.runsAll ? 2 : 1)
    var length = Seeds.runsAll ? 4 : 2
    if lives != nil { length = 6 }
    let material = try SetupHistory.Material()
    for seed in first..<first + count {
      try SetupHistory(seed: seed, material: material).run(length: length)
    }
  }

  @Test func afterEveryHistoryTheSyncAndTheManualsProceduresWork() throws {
    // The ten histories from this seed on reach every outcome, and any other ten may not.
    let first = givenSeed ?? 31
    let count = lives ?? (Seeds.runsAll ? 10 : 1)
    let material = try SyncMaterial()
    var outcomes: Set<SyncSite.Outcome> = []
    for seed in first..<first + count {
      let history = SyncHistory(seed: seed, material: material)
      #expect(throws: Never.self) { try history.run(length: 10) }
      outcomes.formUnion(history.site.outcomes)
    }
    let unreached = Set(SyncSite.Outcome.allCases).subtracting(outcomes)
    #expect(givenSeed != nil || count < 10 || unreached.isEmpty, "\(unreached)")
  }
}
