import Sys

/// Decides when a worker that is leaving closes each connection.
///
/// Clients connect again at once, and come back here until their load balancer has noticed.
/// If each answer closed its connection, every request would cost a TLS handshake.
struct Departure {
  /// An answer closes its connection so much before its time. That is safer than to close it when
  /// it is idle, which may cross a request (RFC 9112 §9.5).
  fileprivate static let lead: Duration = .seconds(1)
  /// Before a drain, closings may be so far ahead of their pace. Their handshakes make no crowd.
  private static let advance: Duration = .milliseconds(100)
  /// What a new connection costs besides the answer to its first TLS message.
  private static let otherCost: Duration = .microseconds(250)

  /// Before a drain: the time that closings have used up.
  private var next = MonotonicTime.zero
  /// In a drain: when each connection is closed that was idle at its beginning, by its token.
  private var times: [UInt64: MonotonicTime] = [:]
  /// When all others are.
  private(set) var end = MonotonicTime.zero

  /// The time between two closings: twice what a new connection takes, so that half is left for
  /// other clients. Zero without TLS.
  ///
  /// - Parameter cost: see `HandshakeQueue.cost`.
  static func pause(cost: Timeout) -> Duration {
    cost == .zero ? .zero : (.nanoseconds(cost.nanoseconds) + otherCost) * 2
  }

  /// Before a drain: whether one more connection may be closed now. If so, it is counted.
  mutating func takeClosing(pause: Duration, now: MonotonicTime) -> Bool {
    guard next - now <= Self.advance else { return false }
    next = max(next, now) + pause
    return true
  }

  /// Begins a drain, and gives each of these connections its time, within `limit`.
  mutating func spread(_ tokens: [UInt64], pause: Duration, limit: Timeout, now: MonotonicTime) {
    let whole = min(.nanoseconds(limit.nanoseconds), pause * tokens.count)
    for (index, token) in tokens.enumerated() { times[token] = now + whole / tokens.count * index }
    end = now + whole
  }

  /// In a drain: when this connection is closed. Those that have come back stay until the end.
  func time(of token: UInt64) -> MonotonicTime { times[token] ?? end }
}

extension Worker {
  /// Whether this answer of a worker that is leaving closes its connection.
  @inline(never)
  func isTimeToClose(_ connection: Connection) -> Bool {
    if isDraining { return departure.time(of: connection.token) - now <= Departure.lead }
    let pause = Departure.pause(cost: handshakes.cost)
    return !handshakes.isCrowded && departure.takeClosing(pause: pause, now: now)
  }
}
