import Serving
import Sys

/// Decides when a failover or a stop closes a relay that neither side has closed.
struct Retirement {
  /// Nil while its node may be active.
  var failover: Failover?
  var stop: StopSchedule?
  /// The silence after which a response is taken to be complete.
  private var pause = Self.shortestPause

  /// A response is often several writes.
  private static let shortestPause = Duration.milliseconds(50)

  var isPending: Bool { failover != nil || stop != nil }

  /// A large response pauses for a round trip after each congestion window.
  mutating func setRoundTripTime(_ roundTripTime: Duration) {
    pause = Self.shortestPause + roundTripTime * 2
  }

  /// Whether the client's bytes are no longer forwarded, because the relay only waits for the end
  /// of its last response. A request that is kept back is safe to retry.
  func withholdsRequests(_ activity: Activity, now: MonotonicTime) -> Bool {
    if failover != nil { return activity.hasNodeResponded }
    guard let stop else { return false }
    return now >= stop.lastSecond && activity.hasNodeResponded
  }

  /// Nil while only more traffic can change that.
  ///
  /// - Parameter isBlocked: bytes wait for a slow reader, so the silence means nothing.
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
