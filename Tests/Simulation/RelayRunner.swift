import RelaySimulation

/// Simulates histories of the passthrough port. They are short, so a failing one is printed whole.
struct RelayRunner {
  let options: Options

  func run() -> Int32 {
    let start = processorSeconds()
    var histories: UInt64 = 0
    while histories < min(options.lives, options.scripts),
      processorSeconds() - start < options.seconds
    {
      let seed = options.seed &+ histories
      var actions = ""
      do {
        try RelayHistory.run(seed: seed) { actions += "    \($0)\n" }
      } catch {
        let violation = error as? RelayViolation
        Main.say("FOUND after \(processorSeconds() - start) s, seed \(seed)\n\(actions)")
        Main.say(
          "  invariant: \(violation?.invariant ?? "set-up")\n  \(violation?.detail ?? "\(error)")\n"
        )
        Main.say("  repeat it with: --relays --seed \(seed) --scripts 1\n")
        return 1
      }
      histories += 1
    }
    Main.say(
      "\(histories) histories of relays, seed \(options.seed), \(processorSeconds() - start) s: "
        + "nothing found\n")
    return 0
  }
}
