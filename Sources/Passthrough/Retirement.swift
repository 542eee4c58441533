import Serving
import Sys

/// Decides when a failover or a stop closes a relay that neither side has closed.
///
/// A drain closes nothing. A stop waits up to `--shutdown-timeout` for the open relays, and keeps
/// serving redirects meanwhile. If a client keeps sending requests over one connection, the stop
/// lasts almost until that deadline.
///
/// With the default timeout of 20 s:
/// - Throughout the stop, a relay is closed once it has been quiet for 10 s.
/// - After 13 s, the port stops accepting if systemd owns its socket. New clients then wait in the
///   socket's backlog for the next process.
/// - After 19 s, the port stops accepting in any case. A relay closes once its node has responded.
/// - After 20 s, relays that still await a response are reset, and the exit code is 1.
struct Retirement {
  /// Nil while the relay's node may still be active.
  var failover: Failover?
  var stop: StopSchedule?
  /// The silence after which a response is taken to be complete.
  private var pause = Self.shortestPause

  /// The lower bound of `pause`. It is not zero, because a node often sends one response in several
  /// writes.
  private static let shortestPause = Duration.milliseconds(50)

  var isPending: Bool { failover != nil || stop != nil }

  /// Lengthens `pause` by two round trips. A large response stalls for a round trip after each
  /// congestion window, and a shorter `pause` could mistake that stall for the response's end.
  mutating func setRoundTripTime(_ roundTripTime: Duration) {
    pause = Self.shortestPause + roundTripTime * 2
  }

  /// Whether to stop forwarding the client's bytes, because the relay will close after the current
  /// response. The client can safely retry a request that never reached the node.
  func withholdsRequests(_ activity: Activity, now: MonotonicTime) -> Bool {
    if failover != nil { return activity.hasNodeResponded }
    guard let stop else { return false }
    return now >= stop.lastSecond && activity.hasNodeResponded
  }

  /// When to close the relay; nil if no close is due unless more traffic comes.
  ///
  /// - Parameter isBlocked: whether bytes wait for a slow reader. Silence then does not mean that
  ///   the response is complete.
  func closeTime(_ activity: Activity, isBlocked: Bool) -> MonotonicTime? {
    guard isPending, !isBlocked, let quietSince = activity.quietSince else { return failover?.end }
    let nextPause = quietSince + pause
    var times: [MonotonicTime] = []
    if let end = failover?.end { times.append(end) }
    if failover != nil, activity.hasNodeResponded { times.append(nextPause) }
    if let stop {
      times.append(quietSince + stop.quietTime)
      let earliest = activity.hasNodeResponded ? stop.lastSecond : stop.quietEnd
      times.append(max(earliest, nextPause))
    }
    return times.min()
  }
}
