import Redirect
package import Sys
package import Telemetry

/// The most series of probes per seed. A *series* is six probes in a row, because the seed may be a
/// load balancer that picks a random node each time. If half the nodes are sealed, one series in 64
/// reaches only sealed nodes. So while there is no target, the series is repeated unless the seed
/// last responded as active or standby.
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
