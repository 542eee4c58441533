import Redirect
package import Sys
package import Telemetry

/// How often a seed that shows no serving node is sampled. Other clients take turns at a load
/// balancer too, so with half of its nodes sealed, one series in 64 reaches only those.
private let sampleSeriesMax = 5

/// Runs discovery until everything has responded or failed once, or `timeLimit` is over.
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
