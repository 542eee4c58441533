package import Telemetry

package struct FrontendConfiguration: Sendable {
  package var listeners: [Listener]
  /// The number of threads for the public listeners; at least 1.
  package var workers: Int
  package var limits: FrontendLimits
  package var accessLog: AccessLogMode
  package var log: Log
  package var logWriter: LogWriter

  package init(
    listeners: [Listener], workers: Int, limits: FrontendLimits, accessLog: AccessLogMode,
    log: Log, logWriter: LogWriter
  ) {
    precondition(workers >= 1, "a front end needs at least one worker")
    self.listeners = listeners
    self.workers = workers
    self.limits = limits
    self.accessLog = accessLog
    self.log = log
    self.logWriter = logWriter
  }

  /// The configuration for the workers of the public, the admin or the health listeners; nil if
  /// there is no such listener.
  ///
  /// The admin and the health listener each have a thread and connection slots of their own, so
  /// that they respond while the public ones are overloaded.
  func part(_ name: Listener.Name) -> FrontendConfiguration? {
    var part = self
    part.listeners.removeAll { $0.name != name }
    if part.listeners.isEmpty { return nil }
    if name == .public { return part }
    part.workers = 1
    part.limits.capacity.connections = limits.capacity.reservedConnections
    // No limit per client, because operators and load balancers may share an address with clients.
    part.limits.capacity.connectionsPerClient = 0
    // Evict without a grace period. Otherwise a few idle connections could fill all slots and block
    // health checks.
    part.limits.timeouts.evictionGrace = .zero
    // Fill at most half of the slots per iteration. Otherwise the worker could evict a connection
    // that it has just accepted, before reading its request.
    part.limits.budget.accepts = max(1, limits.capacity.reservedConnections / 2)
    // A short time slice is enough, because health checks are not pipelined.
    part.limits.budget.sliceRequests = 4
    return part
  }
}
