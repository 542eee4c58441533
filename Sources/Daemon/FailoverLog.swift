import Redirect
import Sys
import Telemetry

/// Logs one line for each failover, within two seconds of its end. The lines are rate-limited,
/// because nodes can flap.
///
/// Known limit: without probes, the logged outage (`gap_ms`) omits the time that Consul takes to
/// report the failure.
struct FailoverLog {
  private let log: Log
  private var limiter = LogLimiter(burst: 20, interval: .seconds(10))

  init(_ log: Log) {
    self.log = log
  }

  mutating func write(_ report: FailoverReport, now: MonotonicTime) {
    let suppressed = limiter.permit(now)
    guard let suppressed else { return }
    let clients = report.clients
    var metadata: Log.Metadata = [
      "from": "\(report.from.target.origin)",
      "to": "\(report.to.target.origin)",
      "gap_ms": "\(report.gap.wholeNanoseconds / 1_000_000)",
      "held": "\(clients.held)",
      "abandoned": "\(clients.abandoned)",
      "refused": "\(clients.refused)",
      "longest_wait_ms": "\(clients.longestWait.wholeNanoseconds / 1_000_000)",
    ]
    if suppressed > 0 { metadata["suppressed"] = "\(suppressed)" }
    log.warning(.failoverCompleted, "failover completed", metadata: metadata)
  }
}
