package import Serving
package import Sys
package import TLS
package import Telemetry

/// Process health. The main thread publishes it once a second.
package struct Pulse: Sendable {
  /// The main thread counts as stuck after this long without an update.
  private static let ageMax: Duration = .seconds(10)

  private var time: MonotonicTime
  private var areThreadsAlive = true
  /// A replaced TLS file could not be used, and its previous content is still in use.
  private(set) var hasFailedReload = false
  /// Warnings about the TLS files in use.
  private(set) var flaws: [TLSWarning] = []
  package var listenerProblems: [ListenerProblem] = []
  /// Client traffic over the last minute.
  private(set) var traffic: TrafficHistory

  /// The process has started at `start`, and has served nobody yet.
  package init(since start: MonotonicTime) {
    time = start
    traffic = TrafficHistory(since: start)
  }

  /// Records the main thread's heartbeat.
  package mutating func renew(
    areThreadsAlive: Bool, hasFailedReload: Bool, flaws: [TLSWarning], _ traffic: Traffic,
    at now: MonotonicTime
  ) {
    time = now
    self.areThreadsAlive = areThreadsAlive
    self.hasFailedReload = hasFailedReload
    self.flaws = flaws
    self.traffic.add(traffic, at: now)
  }

  /// False if a worker, the discovery thread or the main thread is stuck.
  package func isAlive(at now: MonotonicTime) -> Bool {
    areThreadsAlive && now - time < Self.ageMax
  }
}
