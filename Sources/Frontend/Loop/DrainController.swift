import Serving
import Sys

/// Decides when a worker closes each connection during a drain, a quick restart and a stop.
///
/// Clients reconnect at once, and come back here until their load balancer has noticed. If every
/// response closed its connection, every request would cost a TLS handshake. So connections are
/// closed at a pace at which their handshakes take half of the worker's time.
///
/// A quick restart is prepared at the same pace, so that a client with a pool reconnects instead of
/// sending its next request into a closed connection. This delays the restart, and busy clients pay
/// a handshake for each call meanwhile. Connections beyond that pace are still closed while idle,
/// and a request can still cross such a close.
///
/// Health checks pass throughout a quick restart. The health port is then closed until the next
/// process has started, so at most one check fails. A client that stalls in its request can keep
/// new clients waiting in the socket unit for ten seconds.
final class DrainController {
  /// How far closes may run ahead of their pace, so that a few connections close at once.
  private static let burst: Duration = .milliseconds(100)
  /// The same in a quick restart, where a connection that stays open is soon closed while idle.
  private static let restartBurst: Duration = .seconds(1)
  /// What a new connection costs besides the response to its ClientHello.
  private static let connectionCost: Duration = .microseconds(250)
  /// How long connections stay after the workers have stopped accepting, so that a response can
  /// close the busy ones. New clients wait for the next process meanwhile.
  private static let lastResponseTime: Duration = .milliseconds(250)
  /// How long a handshake may wait for its client while new clients wait for the next process. That
  /// allows for two round trips on a long path, and a retransmission.
  private static let restartHandshakeTime: Duration = .seconds(2)
  /// Assumed until a full handshake has been measured: that of an RSA-4096 key.
  private static let worstHandshakeCost: Duration = .milliseconds(5)

  private let state: FrontendState
  private let timeouts: FrontendLimits.Timeouts
  private let hasTLS: Bool
  /// A moving average.
  private var handshakeCost: Duration?
  /// During a drain or a restart: the time up to which closes have used up their pace.
  private var pacedUntil = MonotonicTime.zero
  /// During a stop: when each connection that was open at its start is closed, by token.
  private var schedule: [UInt64: MonotonicTime] = [:]
  /// A response closes its connection this much before its scheduled time. That is safer than
  /// closing it while it is idle, which can cross a request (RFC 9112 §9.5).
  private var lead = Duration.seconds(1)
  /// The end of the schedule. The worker accepts connections until then.
  private(set) var scheduleEnd = MonotonicTime.zero
  /// No request is held beyond this time, so that its client can still send the rest of its body.
  private(set) var holdsEnd = MonotonicTime(nanoseconds: .max)
  /// Whether this worker has begun to stop.
  private(set) var isStopping = false
  private var isForceClosing = false

  init(state: FrontendState, timeouts: FrontendLimits.Timeouts, hasTLS: Bool) {
    self.state = state
    self.timeouts = timeouts
    self.hasTLS = hasTLS
  }

  /// Health checks fail. This holds for all workers from the same moment.
  var isDraining: Bool { state.lifecycle.isDraining }

  /// A quick restart is being prepared or under way, so no load balancer sends new clients elsewhere.
  var isRestarting: Bool { state.lifecycle.isRestarting }

  /// Responses may close their connections. In a restart they do so while health checks pass.
  var closesConnections: Bool { isStopping || isDraining || isRestarting }

  func noteFullHandshake(cost: Duration) {
    handshakeCost = handshakeCost.map { $0 + (cost - $0) / 8 } ?? cost
  }

  /// The time between two closes.
  private var pace: Duration {
    hasTLS || handshakeCost != nil
      ? ((handshakeCost ?? Self.worstHandshakeCost) + Self.connectionCost) * 2 : .zero
  }

  /// Spreads the idle connections over the schedule. The others get its end.
  ///
  /// - Parameter deadline: only a second away if relays have taken the rest of the stop.
  func beginStop(idle: [UInt64], all: [UInt64], now: MonotonicTime, deadline: MonotonicTime) {
    isStopping = true
    let remaining = max(.zero, deadline - now)
    // The schedule may take half of the time, and closing needs some too.
    lead = min(lead, remaining / 4)
    holdsEnd = now + max(remaining / 2, remaining - .nanoseconds(timeouts.body.nanoseconds))
    let spread = min(.nanoseconds(timeouts.closeSpread.nanoseconds), remaining / 2)
    let length = min(spread, pace * idle.count)
    scheduleEnd = now + length
    for token in all { schedule[token] = scheduleEnd }
    for (index, token) in idle.enumerated() { schedule[token] = now + length / idle.count * index }
    // After a short schedule, connections that arrive meanwhile do not prolong the stop.
    if length > Self.burst { state.extendSchedules(to: scheduleEnd) }
  }

  func endHolds(now: MonotonicTime) { holdsEnd = now }

  /// The shutdown timeout is over.
  func beginForceClose(now: MonotonicTime) {
    isStopping = true
    isForceClosing = true
    endHolds(now: now)
  }

  /// During a stop: when a connection is closed. One that has arrived since stays until no worker
  /// accepts any more, or its client would come back for yet another handshake.
  func closeTime(of token: UInt64) -> MonotonicTime {
    schedule[token] ?? max(scheduleEnd, state.schedulesEnd + min(lead, Self.lastResponseTime))
  }

  /// In a quick restart: when a handshake is closed that has waited for its client since this time.
  /// That client has sent no request. While a worker still accepts, the handshake delays nobody.
  func handshakeEnd(waitingSince since: MonotonicTime) -> MonotonicTime {
    max(since + Self.restartHandshakeTime, scheduleEnd, state.schedulesEnd)
  }

  /// While `closesConnections`: whether the response that is being written closes its connection.
  ///
  /// - Parameter isCongested: handshakes are queueing, so a reconnect would only add to them.
  func closesAfterResponse(_ token: UInt64, isCongested: Bool, now: MonotonicTime) -> Bool {
    if isForceClosing { return true }
    if isStopping {
      if isCloseDue(token, now: now) { return true }
      // After a drain, the busy clients have left. In a restart they are still here.
      guard isRestarting else { return false }
    }
    let burst = isRestarting ? Self.restartBurst : Self.burst
    guard !isCongested, pacedUntil - now <= burst else { return false }
    pacedUntil = max(pacedUntil, now) + pace
    return true
  }

  private func isCloseDue(_ token: UInt64, now: MonotonicTime) -> Bool {
    guard let closeTime = schedule[token] else { return now >= state.schedulesEnd }
    return closeTime - now <= lead
  }
}
