import Redirect
package import Sys
package import Telemetry

/// Runs discovery until everything has responded or failed once, or `timeLimit` is over.
package func discoverNodes(
  _ configuration: DiscoveryConfiguration, log: Log, timeLimit: Duration = .seconds(15),
  time: TimeSource = .system
) -> NodeTable {
  let cell = ActiveNodeCell(status: configuration.initialStatus, time: time)
  let machine = DiscoveryMachine(configuration, cell: cell, log: log, metrics: DiscoveryMetrics())
  let driver = Driver(time: time)
  let deadline = time.now().monotonic + timeLimit
  while !machine.isComplete, time.now().monotonic < deadline {
    driver.send(machine)
    driver.receive(machine, until: deadline)
  }
  return NodeTable(machine, status: cell.load().status)
}
