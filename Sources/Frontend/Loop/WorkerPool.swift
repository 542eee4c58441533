package import Serving
package import Sys
package import Telemetry

/// All workers of the front end.
///
/// Listeners that are not public have workers of their own, so that operators and health checks
/// never wait behind the handshakes of clients, nor behind each other.
package final class WorkerPool: Server {
  /// One group for each listener name. The public group is first.
  private let parts: [WorkerGroup]

  package init(_ configuration: FrontendConfiguration, lifecycle: Lifecycle) throws(SystemError) {
    let state = FrontendState(lifecycle)
    parts = try Listener.Name.allCases.compactMap(configuration.part).map {
      part throws(SystemError) in
      try WorkerGroup(part, state)
    }
  }

  private var publicWorkers: WorkerGroup { parts[0] }

  package var groups: [LoopGroup] { parts.map(\.loops) }
  package var forceClosedConnections: Int {
    Int(parts.flatMap(\.counts).map(\.closed).sum(.shutdownTimeout))
  }

  package var sharedLimits: SharedLimits {
    let capacity = publicWorkers.capacity
    return SharedLimits(holds: capacity.holds, connectionsPerClient: capacity.connectionsPerClient)
  }

  package func start(ended: Wakeup) throws(SystemError) {
    for part in parts {
      let name = { (index: Int) in part.name == .public ? "worker-\(index)" : part.name.rawValue }
      try part.loops.start(named: name, ended: ended) { index throws(SystemError) in
        try Worker(part, index: index).run()
      }
    }
  }

  package var metrics: [MetricFamily] {
    let open = MetricFamily(
      "connections_active", .gauge, help: "Connections open now.",
      parts.flatMap { $0.counts.openConnections(of: $0.name) })
    let log = publicWorkers.configuration.logWriter
    return parts.flatMap(\.counts).families(listeners: parts.map(\.name), log: log) + [open]
  }

  package func report(into traffic: inout Traffic) { publicWorkers.counts.add(to: &traffic) }
}

/// The workers that serve the same listeners, and what they share.
struct WorkerGroup: Sendable {
  let configuration: FrontendConfiguration
  let state: FrontendState
  let loops: LoopGroup
  let capacity: ConnectionLimits
  /// One for each worker.
  let counts: [FrontendCounts]

  init(_ configuration: FrontendConfiguration, _ state: FrontendState) throws(SystemError) {
    let listeners = configuration.listeners
    let limits = configuration.limits.capacity
    self.configuration = configuration
    self.state = state
    loops = try LoopGroup(
      listeners[0].name.rawValue, sockets: listeners.map(\.socket), loops: configuration.workers,
      slots: limits.connections, lifecycle: state.lifecycle, log: configuration.log)
    capacity = ConnectionLimits(limits, hasTLS: listeners.contains(where: \.isTLS), loops)
    counts = loops.controls.map { _ in FrontendCounts() }
  }

  var name: Listener.Name { configuration.listeners[0].name }
}
