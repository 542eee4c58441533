import Sys

/// Notices when a probe has been open longer than the node's probes usually take, which makes the
/// node suspect. The timeout is that of TCP's retransmission timer: `srtt + max(5 ms, 4 × rttvar)`
/// (RFC 6298 §2).
///
/// Healthy nodes often exceed that timeout: one lost packet is enough, and new clients then wait
/// for its retransmission. So the first `Stage` costs little, and later stages do more, as a fault
/// becomes likelier. By itself, no stage changes the health check, the target or relays.
///
/// If the probe fails at `--probe-timeout`, `Prober` keeps the node suspect. That lasts until the
/// node is down, this host is cut off, or no node has responded for `Prober.silenceMax`.
struct ResponseTimer {
  enum Stage: Comparable {
    case onTime
    /// The timeout has passed. Clients wait, but nothing is counted or logged.
    case timedOut
    /// The timeout passed `lateDelay` ago. Held clients now appear in the metrics.
    case late
    /// The timeout passed `overdueDelay` ago. If this node was active, all nodes are now probed
    /// quickly, and another active node can replace it.
    case overdue
  }

  private static let marginMin = Duration.milliseconds(5)
  private static let lateDelay = Duration.milliseconds(50)
  private static let overdueDelay = Duration.milliseconds(250)
  /// The timeout until the first response, as in the RFC: the node may be far away.
  private static let initialTimeout = Duration.seconds(1)
  /// The round trips of a probe that has to connect: TCP, TLS 1.3, and the request.
  private static let connectingRoundTrips = 3

  /// Nil before the first response.
  private var estimate: (smoothed: Duration, variation: Duration)?
  private var open: (since: MonotonicTime, roundTrips: Int)?
  /// Reset when a probe ends. A reload, which replaces the open probe, keeps the stage.
  private(set) var stage = Stage.onTime

  /// Whether a probe is open and not yet late.
  var isWaiting: Bool { open != nil && stage < .late }

  /// When the next stage begins.
  var deadline: MonotonicTime? { next?.time }

  private var roundTripTimeout: Duration? {
    estimate.map { $0.smoothed + max(Self.marginMin, $0.variation * 4) }
  }

  private var next: (stage: Stage, time: MonotonicTime)? {
    guard let open else { return nil }
    let timeout = roundTripTimeout.map { $0 * open.roundTrips } ?? Self.initialTimeout
    return switch stage {
    case .onTime: (.timedOut, open.since + timeout)
    case .timedOut: (.late, open.since + timeout + Self.lateDelay)
    case .late: (.overdue, open.since + timeout + Self.overdueDelay)
    case .overdue: nil
    }
  }

  mutating func start(now: MonotonicTime) { open = (now, 1) }

  mutating func allowForConnecting() { open?.roundTrips = Self.connectingRoundTrips }

  mutating func advance(to now: MonotonicTime) {
    while let next, next.time <= now { stage = next.stage }
  }

  mutating func stop(hasResponse: Bool, now: MonotonicTime) {
    stage = .onTime
    defer { open = nil }
    guard let (since, roundTrips) = open, hasResponse else { return }
    var sample = (now - since) / roundTrips
    // Cap the measured time. Otherwise one stall would raise the timeout, and hide the fault that
    // often follows a stall. The estimate still adapts to a slower path, in steps.
    if let roundTripTimeout { sample = min(sample, roundTripTimeout * 2) }
    guard let (smoothed, variation) = estimate else {
      estimate = (sample, sample / 2)
      return
    }
    let deviation = max(sample - smoothed, smoothed - sample)
    estimate = (smoothed + (sample - smoothed) / 8, variation + (deviation - variation) / 4)
  }
}
