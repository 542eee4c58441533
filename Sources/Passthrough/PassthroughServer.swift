package import Redirect
package import Serving
package import Sys
package import Telemetry

/// Relays TCP connections to the active node, for clients that cannot follow a redirect. It does
/// not terminate TLS.
///
/// Relays have their own loops, so that they never wait behind TLS handshakes.
package final class PassthroughServer: Server {
  private let shared: RelayState
  private let counts: [RelayCounts]
  package let groups: [LoopGroup]

  /// - Parameter redirects: the HTTP workers, whose connection slots this server shares.
  package init(
    _ settings: PassthroughSettings, listeners: [ListeningSocket], beside redirects: LoopGroup,
    limits: SharedLimits, cell: ActiveNodeCell, log: Log, accessLog: LogWriter
  ) throws(SystemError) {
    shared = RelayState(settings, cell: cell, limits: limits, log: log, accessLog: accessLog)
    counts = redirects.controls.map { _ in RelayCounts() }
    groups = [
      try LoopGroup(
        "passthrough", sockets: listeners, loops: counts.count, slots: settings.connectionsMax,
        within: redirects.slots, lifecycle: redirects.lifecycle, log: log)
    ]
  }

  package func start(ended: Wakeup) throws(SystemError) {
    try clientLoops.start(named: { "relay-\($0)" }, ended: ended) {
      [self] index throws(SystemError) in
      try makeLoop(index, time: .system).run()
    }
  }

  /// Creates one event loop. `start` runs it on a thread, and a simulation runs it step by step.
  package func makeLoop(_ index: Int, time: TimeSource) throws(SystemError) -> RelayLoop {
    try RelayLoop(clientLoops, index: index, shared, counts: counts[index], time: time)
  }

  /// How much of each resource the relays hold, by name. A relay must release its share when it
  /// ends.
  package var resourcesInUse: [String: Int] {
    [
      "slots": clientLoops.slots.inUse, "holds": shared.limits.holds.inUse,
      "permits of clients": shared.limits.connectionsPerClient.inUse,
      "fingerprints": shared.awaitingResponse.inUse,
      "buffer bytes": shared.bufferBudget.chargedBytes,
    ]
  }

  package var forceClosedConnections: Int { Int(counts.map(\.closed).sum(.shutdownTimeout)) }
  /// How many relays a stop has closed because they were silent. Some may have been waiting for a
  /// slow response.
  package var quietConnectionsClosed: Int { Int(counts.map(\.closed).sum(.shutdown)) }
  package var metrics: [MetricFamily] { counts.families }

  package func report(into traffic: inout Traffic) {
    traffic.passthrough = counts.traffic(limit: shared.settings.connectionsMax)
  }
}
