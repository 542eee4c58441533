import Sys

/// Notices when a probe has been open much longer than the node's probes usually take. Like TCP's
/// retransmission timer (RFC 6298), it follows a smoothed round-trip time.
struct ResponseTimer {
  /// Covers the scheduling jitter of a busy node, and is half the pause between two probes.
  private static let slack = Duration.milliseconds(50)
  /// Applies until the first response, as in the RFC: the node may be far away.
  private static let initialTimeout = Duration.seconds(1)
  /// The round trips of a probe that has to connect: TCP, TLS 1.3, and the request.
  private static let connectingRoundTrips = 3

  /// Nil before the first response.
  private var roundTripTime: Duration?
  private var open: (since: MonotonicTime, roundTrips: Int)?
  /// It stays set until a probe ends, also if a reload replaces that probe.
  private(set) var hasExpired = false

  var deadline: MonotonicTime? {
    guard let open, !hasExpired else { return nil }
    guard let roundTripTime else { return open.since + Self.initialTimeout }
    return open.since + (Self.slack + roundTripTime * 2) * open.roundTrips
  }

  mutating func start(now: MonotonicTime) { open = (now, 1) }

  mutating func allowForConnecting() { open?.roundTrips = Self.connectingRoundTrips }

  mutating func expire() { hasExpired = true }

  mutating func stop(hasResponse: Bool, now: MonotonicTime) {
    hasExpired = false
    defer { open = nil }
    guard let (since, roundTrips) = open, hasResponse else { return }
    let sample = (now - since) / roundTrips
    let previous = roundTripTime ?? sample
    roundTripTime = previous + (sample - previous) / 8
  }
}
