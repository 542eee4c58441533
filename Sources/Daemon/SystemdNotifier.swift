import Redirect
import Sys
import TLS
import Telemetry

/// Sends sd_notify(3) messages: readiness, reloads, shutdown, watchdog pings, and the active node
/// for `systemctl status`.
///
/// Only the main thread uses it.
final class SystemdNotifier {
  /// How often the number of connections is refreshed.
  private static let statusPeriod = Duration.seconds(30)

  private let manager: ServiceManager
  private let log: Log
  private var hasFailed = false
  /// Messages that could not be sent yet, and are retried. If `READY=1` were lost, systemd could
  /// time out and kill a process that is serving clients.
  private var pending: [[String]] = []
  private var isStopping = false
  /// The last status, without the number of connections.
  private var lastStatus = ""
  private var nextStatus = MonotonicTime.zero
  /// When the next watchdog ping is due; nil without a watchdog.
  private(set) var nextWatchdog: MonotonicTime?

  /// - Returns: nil if there is no `NOTIFY_SOCKET`, or it is unusable, which is logged.
  init?(environment: [String: String], log: Log) {
    do {
      guard let manager = try ServiceManager(environment: environment) else { return nil }
      self.manager = manager
      self.log = log
      nextWatchdog = manager.watchdogTimeout.map { _ in .now() }
    } catch {
      log.warning(
        .sdNotifyFailed, "cannot notify systemd: check NOTIFY_SOCKET",
        metadata: ["reason": "\(error)"])
      return nil
    }
  }

  /// Reports that startup or a reload has finished. At startup, the listeners are bound and all
  /// files are loaded, but the active node may still be unknown.
  func ready() { notifyState("READY=1") }

  /// A reload begins. `ready` ends it.
  func reloading() {
    // systemd uses the timestamp to match this message to the reload signal that it sent.
    notifyState("RELOADING=1", "MONOTONIC_USEC=\(MonotonicTime.now().nanoseconds / 1000)")
  }

  /// Reports that the process will end within `limit`, and extends systemd's stop timeout to match.
  func stopping(within limit: Duration) {
    notifyState("STOPPING=1", "EXTEND_TIMEOUT_USEC=\(limit.wholeNanoseconds / 1000)")
    isStopping = true
  }

  /// Sends what is due. Call it at least once a second, and at `nextWatchdog`.
  ///
  /// - Parameters:
  ///   - problems: the problems with files, each as a sentence.
  ///   - isAlive: whether every worker's event loop is running.
  func tick(
    _ readiness: Readiness, hasFailedReload: Bool, problems: [String], connections: Int,
    isAlive: Bool
  ) {
    let now = MonotonicTime.now()
    flush()
    var line = readiness.statusLine
    if hasFailedReload { line += "; \(TLSReloadResult.rejectionText)" }
    for problem in problems { line += "; \(problem)" }
    if line != lastStatus || now >= nextStatus {
      if send(["STATUS=\(line); \(connections) connections"]) {
        lastStatus = line
        nextStatus = now + Self.statusPeriod
      }
    }
    if let timeout = manager.watchdogTimeout, let next = nextWatchdog, now >= next {
      var isSent = false
      if isAlive { isSent = send(["WATCHDOG=1"]) }
      // After a missed ping, retry well before the timeout.
      nextWatchdog = now + (isSent ? timeout / 2 : min(.seconds(1), timeout / 8))
    }
  }

  /// Sends a state change, now or at a later tick. It replaces a pending change of the same kind.
  /// No change is sent after `STOPPING=1`.
  private func notifyState(_ assignments: String...) {
    if isStopping { return }
    pending.removeAll { $0.first == assignments.first }
    pending.append(assignments)
    flush()
  }

  private func flush() {
    while let next = pending.first, send(next) { pending.removeFirst() }
  }

  private func send(_ assignments: [String]) -> Bool {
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
  /// The line for `systemctl status`.
  var statusLine: String {
    let status = snapshot.status
    let drain = isDraining ? Self.drainText : ""
    let time = snapshot.since.map { " since \(WallClock.text($0.epochSeconds))" } ?? ""
    guard let node = snapshot.node else {
      return "\(drain)\(Self.noTargetText)\(knowsNone ? "" : " is known")\(time)"
        + (status.lastError.map { ": \($0)" } ?? "")
    }
    let source = status.source == .consul ? "Consul" : "Vault"
    var text = "\(drain)redirecting to \(node.target.origin) (\(node.name))\(time)"
    text += ", according to \(source)"
    if status.state == .silent { text += ", which is not responding: \(status.lastError ?? "")" }
    if isStale { text += "; not confirmed for too long, so health checks fail" }
    return text
  }
}
