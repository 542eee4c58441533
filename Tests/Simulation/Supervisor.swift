import Glibc
import Sys

/// Runs scripts in child processes, and looks for a short script that shows the same failure.
struct Supervisor {
  let options: Options

  func run() throws -> Int32 {
    // Crashes are expected, and a backtrace takes seconds. No other thread is running yet, so the
    // environment can be changed.
    _ = unsafe setenv("SWIFT_BACKTRACE", "enable=no", 1)
    if let script = options.script { return try run(script) }
    if let corpus = options.corpus {
      let hasPassed = try runCorpus(corpus)
      guard hasPassed else { return 1 }
    }
    let start = processorSeconds()
    let attempt = try Attempt(arguments, isQuiet: false)
    guard let failure = attempt.failure else {
      for case .ended(let scripts, let connections) in attempt.reports {
        Main.say(
          "\(connections) connections, \(scripts) scripts, seed \(options.seed), "
            + "\(processorSeconds() - start) s: "
            + "nothing found\n")
      }
      return 0
    }
    let seed = attempt.lastSeed ?? options.seed
    Main.say("FOUND after \(processorSeconds() - start) s, seed \(seed)\n")
    var generator = Generator(seed: seed)
    try explain(generator.script(), failure)
    Main.say("  repeat it with: --seed \(seed) --scripts 1\n")
    return 1
  }

  private var arguments: [String] {
    var arguments = ["--seed", "\(options.seed)", "--patience", "\(options.timeoutSeconds)"]
    if options.lives < .max { arguments += ["--lives", "\(options.lives)"] }
    if options.seconds < .max { arguments += ["--seconds", "\(options.seconds)"] }
    if options.scripts < .max { arguments += ["--scripts", "\(options.scripts)"] }
    return arguments
  }

  /// Runs the scripts of a directory; false if one of them finds something.
  private func runCorpus(_ directory: String) throws -> Bool {
    let names = Descriptors.names(in: directory)
    if names.isEmpty { throw Violation("set-up", "no scripts in \(directory)") }
    let start = MonotonicTime.now()
    for name in names.sorted() {
      let script = Script(bytes: Descriptors.contents(of: "\(directory)/\(name)"))
      let attempt = try Attempt(
        ["--script", script.hexadecimal, "--patience", "\(options.timeoutSeconds)"], isQuiet: false)
      guard let failure = attempt.failure else { continue }
      let seconds = (MonotonicTime.now() - start).components.seconds
      Main.say("FOUND after \(seconds) s, script \(name)\n")
      try explain(script, failure)
      return false
    }
    return true
  }

  private func run(_ script: Script) throws -> Int32 {
    var arguments = ["--script", script.hexadecimal, "--patience", "\(options.timeoutSeconds)"]
    if options.isTracing { arguments.append("--trace") }
    let attempt = try Attempt(arguments, isQuiet: false)
    if options.isTracing { Main.say(attempt.text) }
    guard let failure = attempt.failure else {
      Main.say("nothing found\n")
      return 0
    }
    Main.say("FOUND\n")
    try explain(script, failure)
    return 1
  }

  private func explain(_ script: Script, _ failure: Attempt.Failure) throws {
    Main.say("  invariant: \(failure.kind)\n  \(failure.detail)\n")
    if let step = failure.step {
      Main.say("  at operation \(step) of \(script.operations.count)\n")
    }
    var shrinker = Shrinker(script, failure, seconds: options.shrinkSeconds)
    if options.shrinkSeconds > 0 { try shrinker.shrink() }
    let shortest = shrinker.script
    Main.say(
      "  shortest script after \(shrinker.attempts) attempts, with \(shortest.settings):\n"
    )
    for (index, operation) in shortest.operations.enumerated() {
      Main.say("    \(index) \(operation)\n")
    }
    Main.say("  \(shrinker.failure.detail)\n  repeat it with: --script \(shortest.hexadecimal)\n")
  }
}
