import Redirect
import Synchronization
import Sys
import Telemetry

/// Counts and logs, for all workers, the requests that were refused because their client would
/// mishandle a redirect.
final class UnsafeRedirectReporter: Sendable {
  private let log: Log
  /// Each reason has its own log limiter. Otherwise a Vault Agent's frequent refused writes could
  /// suppress the line about one refused snapshot request.
  private let entries = Mutex(
    UnsafeRedirect.allCases.map { (tally: UnsafeRedirectTally($0), limiter: LogLimiter()) })

  init(log: Log, metrics: MetricsRegistry) {
    self.log = log
    metrics.register { [self] in
      [
        MetricFamily(
          "unsafe_redirects_refused_total", .counter,
          help: "Requests refused with 421 because their client would mishandle a redirect.",
          tallies.map { MetricSample(Double($0.count), [("reason", $0.reason.rawValue)]) })
      ]
    }
  }

  var tallies: [UnsafeRedirectTally] { entries.withLock { $0.map(\.tally) } }

  /// - Parameter reason: the raw value of an `UnsafeRedirect`.
  func report(_ reason: String, client: SocketAddress) {
    let now = TimeSource.system.now()
    let suppressed = entries.withLock { entries -> Int? in
      guard let index = entries.firstIndex(where: { $0.tally.reason.rawValue == reason })
      else { return nil }
      entries[index].tally.add(client, at: now)
      return entries[index].limiter.permit(now.monotonic)
    }
    guard let suppressed else { return }
    log.warning(
      .unsafeRedirectRefused, "request refused: its client would mishandle a redirect",
      metadata: ["reason": "\(reason)", "client": "\(client)", "suppressed": "\(suppressed)"])
  }
}
