import Glibc

/// The limit of every wait. Only a failing test reaches it, so it can be generous.
package let timeoutSeconds = 60

package struct TimedOut: Error {
  let waitingFor: String

  package init(waitingFor: String) {
    self.waitingFor = waitingFor
  }
}

/// Blocks until the condition holds. A test that suspended instead might not get a thread back from
/// other suites before the timeouts of the code under test pass.
package func waitUntil(_ description: String, _ condition: () throws -> Bool) throws {
  let deadline = ContinuousClock.now + .seconds(timeoutSeconds)
  while try !condition() {
    guard ContinuousClock.now < deadline else { throw TimedOut(waitingFor: description) }
    usleep(10_000)
  }
}
