import Redirect
package import Sys
package import Telemetry

/// While there is no target, a seed that shows no active or standby node gets up to this many
/// series of six probes. The seed may be a load balancer, at which each probe reaches a random
/// node. If half of its nodes are sealed, one series in 64 reaches only sealed nodes.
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
