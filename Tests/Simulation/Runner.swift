import Glibc

/// The CPU time of this process and its finished children, in seconds. Searches are limited by CPU
/// time so that they get as far on a busy machine as on an idle one.
func processorSeconds() -> Int {
  var seconds = 0
  for who in [RUSAGE_SELF, RUSAGE_CHILDREN] {
    var usage = rusage()
    // The kernel fills the structure.
    _ = unsafe getrusage(__rusage_who_t(who.rawValue), &usage)
    seconds += usage.ru_utime.tv_sec + usage.ru_stime.tv_sec
  }
  return seconds
}

/// Runs scripts in this process.
struct Runner {
  let fixtures: TLSFixtures
  /// Prints every client at the end.
  var isTracing = false

  /// The result of a script.
  struct Outcome {
    var connections = 0
    /// Nil if every invariant held.
    var violation: Violation?
    /// The operation at which an invariant was broken.
    var step = 0
  }

  init() throws {
    signal(SIGPIPE, SIG_IGN)
    Descriptors.restoreLimit()
    fixtures = try TLSFixtures()
  }

  func run(_ script: Script) -> Outcome {
    var outcome = Outcome()
    let descriptors = Descriptors.count()
    do {
      let world = try World(script.settings, fixtures)
      defer {
        outcome.connections = world.connectionCount
        Descriptors.restoreLimit()
        if isTracing { for client in world.all { Main.say("\(client)\n") } }
      }
      try world.run(script) { outcome.step = $0 }
    } catch let violation as Violation {
      outcome.violation = violation
    } catch {
      outcome.violation = Violation("set-up", "\(error)")
    }
    let left = Descriptors.count() - descriptors
    if outcome.violation == nil, left != 0 {
      outcome.violation = Violation("everything is released at the end", "descriptors: \(left)")
    }
    return outcome
  }
}
