import Sys

/// The interval between two probes of the active node. If that node dies, clients are still sent
/// there until the next probe. So the more clients there are, the shorter the interval: it is the
/// mean time between clients in the last second, within limits. That costs at most one extra probe
/// for each client.
///
/// After a node has rate-limited a probe, the interval stays at its longest until SIGHUP or a
/// restart.
struct ProbePace {
  static let longestPause = Duration.milliseconds(100)
  private static let shortestPause = Duration.milliseconds(20)
  private static let period = Duration.seconds(1)

  /// A node has rate-limited a probe. Faster probes would use up the clients' quota.
  var isRateLimited = false
  private var pauseOfClients = longestPause
  private var periodStart: (time: MonotonicTime, clients: UInt64)?

  var pause: Duration { isRateLimited ? Self.longestPause : pauseOfClients }

  /// - Parameter clients: all requests and relays since the start.
  mutating func record(clients: UInt64, now: MonotonicTime) {
    let start = periodStart ?? (now, clients)
    periodStart = start
    let elapsed = now - start.time
    guard elapsed >= Self.period else { return }
    let mean = elapsed / max(1, clients - start.clients)
    pauseOfClients = min(max(mean, Self.shortestPause), Self.longestPause)
    periodStart = (now, clients)
  }
}
