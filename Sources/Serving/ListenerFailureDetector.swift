import Sys
import Telemetry

/// Detects a listener on which nearly all connections fail. It examines the connections of the last
/// `window`. If those are fewer than five, it includes older ones.
///
/// A failing listener is reported as a `ListenerProblem`. It does not fail the health check.
struct ListenerFailureDetector {
  /// The shortest period that is examined. With this length, an outage and its end each show within
  /// ten seconds.
  static let window = Duration.seconds(6)
  static let failuresMin: UInt64 = 5
  /// "Nearly all" is 95 %, so that scanners raise no alarm while real clients are served.
  static let failuresPerSuccess: UInt64 = 19
  /// All samples are dropped after this time without a connection.
  static let memory = Duration.seconds(60)

  private var totals: [Outcome: UInt64] = [:]
  /// The new outcomes that each `update` saw, if any. The newest sample is last.
  private var samples: [(time: MonotonicTime, counts: [Outcome: UInt64])] = []

  /// - Parameter new: the counts since the start. Pass them once a second.
  /// - Returns: the reason for which nearly all recent connections fail, if there is one.
  mutating func update(_ new: [Outcome: UInt64], now: MonotonicTime) -> Outcome? {
    var counts = new.merging(totals, uniquingKeysWith: -).filter { $0.value > 0 }
    totals = new
    // Count this sample's responses on kept-alive connections as a single success. If each counted,
    // a few busy clients could hide that every new connection fails.
    if counts[.servedAgain] != nil { counts[.served, default: 0] += 1 }
    counts[.servedAgain] = nil
    if let last = samples.last, now - last.time >= Self.memory { samples = [] }
    if !counts.isEmpty { samples.append((now, counts)) }
    while let first = samples.first, now - first.time >= Self.window,
      samples.dropFirst().flatMap(\.counts.values).reduce(0, +) >= Self.failuresMin
    {
      samples.removeFirst()
    }
    guard let cause = Outcome.failures.max(by: { recent($0) < recent($1) }) else { return nil }
    let threshold = max(Self.failuresMin, Self.failuresPerSuccess * recent(.served))
    return recent(cause) >= threshold ? cause : nil
  }

  func perSecond(_ outcome: Outcome, now: MonotonicTime) -> Double {
    guard let first = samples.first else { return 0 }
    let period = max(Self.window, now - first.time)
    return Double(recent(outcome)) / (period / .seconds(1))
  }

  private func recent(_ outcome: Outcome) -> UInt64 {
    samples.reduce(0) { $0 + ($1.counts[outcome] ?? 0) }
  }
}

/// Logs when a listener begins to fail, once a minute while it does, and when that has ended.
struct ListenerFailureLog {
  private var limiter = LogLimiter(burst: 3, interval: .seconds(60))
  private var logged: (cause: Outcome, at: MonotonicTime)?

  mutating func update(_ cause: Outcome?, listener: String, log: Log, now: MonotonicTime) {
    guard let cause else {
      guard logged != nil else { return }
      logged = nil
      return log.warning(
        .listenerRecovered, "connections no longer fail", metadata: ["listener": "\(listener)"])
    }
    if let logged, logged.cause == cause, now - logged.at < .seconds(60) { return }
    let mayLog = limiter.permit(now) != nil
    guard mayLog else { return }
    logged = (cause, now)
    log.warning(
      .listenerFailing, "nearly all connections fail before they are served",
      metadata: [
        "listener": "\(listener)", "cause": "\(cause.rawValue)", "reason": "\(cause.explanation)",
      ])
  }
}
