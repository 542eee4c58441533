import Glibc

/// Runs scripts in a child process, because they may crash or hang.
struct Child {
  let options: Options

  func runSeeds() throws -> Int32 {
    let runner = try Runner()
    let start = processorSeconds()
    var scripts = 0
    var connections = 0
    var seed = options.seed
    while connections < options.lives, scripts < options.scripts,
      processorSeconds() - start < options.seconds
    {
      var generator = Generator(seed: seed)
      let script = generator.script()
      Report.begins(seed: seed).write()
      limitTime()
      let outcome = runner.run(script)
      scripts += 1
      connections += outcome.connections
      if let violation = outcome.violation {
        Report.found(seed: seed, step: outcome.step, violation).write()
        return 1
      }
      seed &+= 1
    }
    Report.ended(scripts: scripts, connections: connections).write()
    return 0
  }

  /// Ends the process if the script takes more processor time than `timeoutSeconds`, or waits for
  /// ten times as long. On a busy machine, a script that does not hang may take minutes.
  private func limitTime() {
    var limit = itimerval()
    limit.it_value.tv_sec = Int(options.timeoutSeconds)
    // The kernel reads the structure.
    _ = unsafe setitimer(__itimer_which_t(ITIMER_PROF.rawValue), &limit, nil)
    alarm(10 * min(options.timeoutSeconds, 100_000))
  }

  func run(_ script: Script) throws -> Int32 {
    var runner = try Runner()
    runner.isTracing = options.isTracing
    limitTime()
    let outcome = runner.run(script)
    if let violation = outcome.violation {
      Report.found(seed: 0, step: outcome.step, violation).write()
      return 1
    }
    Report.ended(scripts: 1, connections: outcome.connections).write()
    return 0
  }
}
