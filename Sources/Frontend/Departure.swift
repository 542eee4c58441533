import Sys
import Synchronization

/// Decides when a worker that is leaving closes each connection.
///
/// Clients connect again at once, and come back here until their load balancer has noticed.
/// If each answer closed its connection, every request would cost a TLS handshake.
struct Departure {
  /// An answer closes its connection so much before its time. That is safer than to close it when
  /// it is idle, which may cross a request (RFC 9112 §9.5).
  fileprivate static let lead: Duration = .seconds(1)
  /// Closings may be so far ahead of their pace. Their handshakes make no crowd.
  fileprivate static let advance: Duration = .milliseconds(100)
  /// What a new connection costs besides the answer to its first TLS message.
  private static let otherCost: Duration = .microseconds(250)

  /// Before a drain: the time that closings have used up.
  private var next = MonotonicTime.zero
  /// In a drain: when each connection is closed that was open at its beginning, by its token.
  fileprivate var times: [UInt64: MonotonicTime] = [:]
  /// When the last one is, and the worker is ready to accept no more.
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

  /// Gives each connection its time, within `limit`. Those that are not idle have the last.
  fileprivate mutating func spread(
    idle: [UInt64], of all: [UInt64], pause: Duration, limit: Timeout, now: MonotonicTime
  ) {
    let whole = min(.nanoseconds(limit.nanoseconds), pause * idle.count)
    end = now + whole
    for token in all { times[token] = end }
    for (index, token) in idle.enumerated() { times[token] = now + whole / idle.count * index }
  }
}

extension Worker {
  /// Decides when a drain closes each connection that is open now.
  func planDeparture(idle: [UInt64]) {
    departure.spread(
      idle: idle, of: connections.all.map(\.token), pause: Departure.pause(cost: handshakes.cost),
      limit: limits.closeSpread, now: now)
    // A few connections are closed at once, and nobody who comes meanwhile prolongs the stop.
    guard departure.end - now > Departure.advance else { return }
    state.spreadEnd.withLock { $0 = max($0, departure.end) }
  }

  /// In a drain: when this connection is closed. One that has come since stays until no worker
  /// accepts any more, or its client would come back once more, for another handshake.
  func departureTime(of token: UInt64) -> MonotonicTime {
    departure.times[token] ?? max(departure.end, state.spreadEnd.withLock { $0 } + departureLead)
  }

  /// The spread may take half of a drain's time, and closing needs some, too.
  private var departureLead: Duration {
    min(Departure.lead, .nanoseconds(limits.drainTimeout.nanoseconds / 4))
  }

  /// Whether this answer of a worker that is leaving closes its connection.
  @inline(never)
  func isTimeToClose(_ connection: Connection) -> Bool {
    if isStopping { return true }
    if isDraining { return departureTime(of: connection.token) - now <= departureLead }
    let pause = Departure.pause(cost: handshakes.cost)
    return !handshakes.isCrowded && departure.takeClosing(pause: pause, now: now)
  }
}
