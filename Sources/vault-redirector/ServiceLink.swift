import Redirect
import Sys
import Telemetry

/// Tells the service manager that the process is ready, reloads, stops and lives, and which node is
/// active, for `systemctl status`.
///
/// Only the main thread uses it.
final class ServiceLink {
  /// How often the number of connections is told anew.
  private static let statusPeriod = Duration.seconds(30)

  private let manager: ServiceManager
  private let log: Log
  private var hasFailed = false
  /// What the manager must hear, but has not taken yet. Without it, the manager could end a process
  /// that serves clients.
  private var untold: [[String]] = []
  private var isStopping = false
  /// The last status, without the number of connections.
  private var told = ""
  private var nextStatus = MonotonicTime.zero
  /// When the manager must hear again that the process lives; nil where it does not care.
  private(set) var nextSign: MonotonicTime?

  /// - Returns: nil if no manager wants to be told, or it cannot be reached, which is logged.
  init?(environment: [String: String], log: Log) {
    do {
      guard let manager = try ServiceManager(environment: environment) else { return nil }
      self.manager = manager
      self.log = log
      nextSign = manager.watchdogTimeout.map { _ in .now() }
    } catch {
      log.warning(
        .sdNotifyFailed, "cannot notify systemd: check NOTIFY_SOCKET",
        metadata: ["reason": "\(error)"])
      return nil
    }
  }

  /// The listeners are bound, and all files are loaded, or a reload has ended. Clients are served,
  /// whether Vault is known or not.
  func ready() { tellStage("READY=1") }

  /// A reload begins. `ready` ends it.
  func reloading() {
    // The manager tells by the time whether this answers its own signal.
    tellStage("RELOADING=1", "MONOTONIC_USEC=\(MonotonicTime.now().nanoseconds / 1000)")
  }

  /// The process ends within `limit`, which may be longer than the manager would wait.
  func stopping(within limit: Duration) {
    tellStage("STOPPING=1", "EXTEND_TIMEOUT_USEC=\(limit.wholeNanoseconds / 1000)")
    isStopping = true
  }

  /// Tells what is due. Call it at least once a second, and at `nextSign`.
  ///
  /// - Parameter isAlive: whether all workers turn their loops.
  func turn(_ readiness: Readiness, connections: Int, isAlive: Bool) {
    let now = MonotonicTime.now()
    tellUntold()
    let line = readiness.line
    if line != told || now >= nextStatus {
      if tell(["STATUS=\(line); \(connections) connections"]) {
        told = line
        nextStatus = now + Self.statusPeriod
      }
    }
    if let timeout = manager.watchdogTimeout, let next = nextSign, now >= next {
      let isTold = isAlive && tell(["WATCHDOG=1"])
      // Otherwise the next sign is late already.
      nextSign = now + (isTold ? timeout / 2 : min(.seconds(1), timeout / 8))
    }
  }

  /// Tells a stage of this process, now or in a later turn. A newer message of the same kind takes
  /// the place of one that is not told yet. No stage follows the stop.
  private func tellStage(_ assignments: String...) {
    if isStopping { return }
    untold.removeAll { $0.first == assignments.first }
    untold.append(assignments)
    tellUntold()
  }

  private func tellUntold() {
    while let next = untold.first, tell(next) { untold.removeFirst() }
  }

  /// - Returns: whether the manager has taken it.
  private func tell(_ assignments: [String]) -> Bool {
    do {
      try manager.notify(assignments)
      hasFailed = false
      return true
    } catch {
      if !hasFailed {
        log.warning(
          .sdNotifyFailed, "sd_notify failed; retrying", metadata: ["reason": "\(error)"])
      }
      hasFailed = true
      return false
    }
  }
}

extension Readiness {
  /// One line for an operator.
  fileprivate var line: String {
    let (status, drain) = (snapshot.status, isDraining ? "draining: " : "")
    let time = snapshot.since.map { " since \(WallClock.text($0.epochSeconds))" } ?? ""
    guard let node = snapshot.node else {
      return "\(drain)no active node\(knowsNone ? "" : " is known")\(time)"
        + (status.lastError.map { ": \($0)" } ?? "")
    }
    let source = status.source == .consul ? "Consul" : "Vault"
    return "\(drain)redirecting to \(node.target.origin) (\(node.name))\(time)"
      + ", according to \(source)"
      + (status.state == .silent ? ", which does not answer now: \(status.lastError ?? "")" : "")
      + (isStale ? "; not confirmed for too long, so health checks fail" : "")
  }
}
