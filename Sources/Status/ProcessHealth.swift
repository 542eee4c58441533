package import Serving
package import Sys
package import TLS
package import Telemetry

/// The state of the threads, TLS files and traffic. The main thread publishes it once a second.
package struct ProcessHealth: Sendable {
  /// The main thread counts as stuck after this long without an update.
  private static let ageMax: Duration = .seconds(10)

  private var time: MonotonicTime
  private var areThreadsAlive = true
  /// A replaced TLS file could not be used, so its previous content is still in effect.
  private(set) var hasFailedReload = false
  private(set) var tlsWarnings: [TLSWarning] = []
  package var certificateRejections: [CertificateVerdict.Rejection] = []
  /// A line for each changed source file that a sync has rejected, with the cause and the remedy.
  package var rejectedSources: [String] = []
  /// A line for each unusable CA, certificate or token file for Consul or the nodes, and a line if
  /// reading a file hangs.
  package var fileProblems: [String] = []
  package var listenerProblems: [ListenerProblem] = []
  /// Client traffic over the last minute.
  private(set) var traffic: TrafficHistory

  package init(since start: MonotonicTime) {
    time = start
    traffic = TrafficHistory(since: start)
  }

  package mutating func recordHeartbeat(
    areThreadsAlive: Bool, hasFailedReload: Bool, tlsWarnings: [TLSWarning], _ traffic: Traffic,
    at now: MonotonicTime
  ) {
    time = now
    self.areThreadsAlive = areThreadsAlive
    self.hasFailedReload = hasFailedReload
    self.tlsWarnings = tlsWarnings
    self.traffic.add(traffic, at: now)
  }

  /// False if a worker, the discovery thread or the main thread is stuck.
  package func isAlive(at now: MonotonicTime) -> Bool {
    areThreadsAlive && now - time < Self.ageMax
  }
}
