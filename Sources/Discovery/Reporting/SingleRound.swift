import Redirect
package import Sys
package import Telemetry

/// A seed that shows no serving node gets up to this many series of six probes. One series is not
/// enough, because the seed may be a busy load balancer. If half of its nodes are sealed, a series
/// has a 1 in 64 chance of reaching only sealed nodes.
private let sampleSeriesMax = 5

/// Runs one round of discovery: until each query, lookup and probe has succeeded or failed, or
/// `timeLimit` is over.
package func discoverNodes(
  _ configuration: DiscoveryConfiguration, log: Log, timeLimit: Duration = .seconds(15),
  time: TimeSource = .system
) -> NodeTable {
  let cell = ActiveNodeCell(status: configuration.initialStatus, time: time)
  let machine = DiscoveryMachine(configuration, cell: cell, log: log, metrics: DiscoveryMetrics())
  let driver = Driver(time: time)
  let deadline = time.now().monotonic + timeLimit

  func runUntilComplete() {
    while !machine.isComplete, time.now().monotonic < deadline {
      driver.send(machine)
      driver.receive(machine, until: deadline)
    }
  }

  runUntilComplete()
  for _ in 1..<sampleSeriesMax where !machine.hasTarget {
    machine.resampleSeeds()
    runUntilComplete()
  }
  return NodeTable(machine, status: cell.load().status)
}
