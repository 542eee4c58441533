import Glibc

/// The limit of every wait. Only a failing test reaches it, so it can be generous.
let timeoutSeconds = 60

struct TimedOut: Error {
  let waitingFor: String
}

/// Blocks until the condition holds. A test that suspended instead might not get a thread back from
/// other suites before the redirector's own timeouts pass.
func waitUntil(_ description: String, _ condition: () throws -> Bool) throws {
  let deadline = ContinuousClock.now + .seconds(timeoutSeconds)
  while try !condition() {
    guard ContinuousClock.now < deadline else { throw TimedOut(waitingFor: description) }
    usleep(10_000)
  }
}
