import Serving
import Sys

/// Decides when a worker closes each connection during a drain, a quick restart and a stop.
///
/// A client whose connection is closed reconnects at once, and reaches this redirector again until
/// the load balancer notices the drain. If every response closed its connection, every request
/// would cost a TLS handshake. So closes are *paced*: the resulting handshakes take half of the
/// worker's time. During a stop, the *schedule* gives each open connection a time to close.
///
/// Before a quick restart, responses close their connections at the same pace, so that a client
/// with a pool reconnects instead of sending its next request into a closed connection. This delays
/// the restart, and busy clients pay a handshake for each call meanwhile. Connections that remain
/// are closed while idle, which can race with a new request.
///
/// Health checks pass throughout a quick restart. The health port is then closed until the next
/// process has started, so at most one check fails. A client that stalls in its request can keep
/// new clients waiting in the socket unit for ten seconds.
final class DrainController {
  /// How far closes may run ahead of `pace`, so that the first few connections close at once.
  private static let burst: Duration = .milliseconds(100)
  /// Replaces `burst` in a quick restart. It is larger, because a connection that no response
  /// closes is soon closed while idle, which can lose a request.
  private static let restartBurst: Duration = .seconds(1)
  /// The CPU time of a new connection, apart from the response to its ClientHello.
  private static let connectionCost: Duration = .microseconds(250)
  /// How long connections accepted during a stop stay open after the workers stop accepting, so
  /// that a response can close the busy ones. New clients wait for the next process meanwhile.
  private static let lastResponseTime: Duration = .milliseconds(250)
  /// How long a handshake may wait for its client while new clients wait for the next process. That
  /// allows for two round trips on a long path, and a retransmission.
  private static let restartHandshakeTime: Duration = .seconds(2)
  /// The cost of a handshake with an RSA-4096 key, assumed until a full handshake is measured.
  private static let worstHandshakeCost: Duration = .milliseconds(5)

  private let state: FrontendState
  private let timeouts: FrontendLimits.Timeouts
  private let hasTLS: Bool
  /// The moving average of a full handshake's duration; nil until one is measured.
  private var handshakeCost: Duration?
  /// During a drain or a quick restart, each close advances this time by `pace`. Paced closes are
  /// suspended while this time is more than `burst` (or `restartBurst`) in the future.
  private var pacedUntil = MonotonicTime.zero
  /// During a stop: when each connection that was open at its start is closed, by token.
  private var schedule: [UInt64: MonotonicTime] = [:]
  /// A response may close its connection this long before the scheduled time. That is safer than
  /// closing an idle connection, which can race with a new request (RFC 9112 §9.5).
  private var lead = Duration.seconds(1)
  /// When the last connections in `schedule` are closed. The worker accepts connections until then.
  private(set) var scheduleEnd = MonotonicTime.zero
  /// During a stop, holds end at this time, which leaves clients time to finish sending a body.
  private(set) var holdsEnd = MonotonicTime(nanoseconds: .max)
  /// Whether this worker has begun to stop.
  private(set) var isStopping = false
  private var isForceClosing = false

  init(state: FrontendState, timeouts: FrontendLimits.Timeouts, hasTLS: Bool) {
    self.state = state
    self.timeouts = timeouts
    self.hasTLS = hasTLS
  }

  /// Whether health checks fail. All workers see a change at the same moment.
  var isDraining: Bool { state.lifecycle.isDraining }

  /// Whether a quick restart is being prepared or is under way. Health checks normally pass
  /// meanwhile, so load balancers keep sending new clients here.
  var isRestarting: Bool { state.lifecycle.isRestarting }

  /// Whether responses may close their connections. In a quick restart they do so even though
  /// health checks pass.
  var closesConnections: Bool { isStopping || isDraining || isRestarting }

  func noteFullHandshake(cost: Duration) {
    handshakeCost = handshakeCost.map { $0 + (cost - $0) / 8 } ?? cost
  }

  /// The time between two closes: twice the cost of a reconnect, so that reconnects take half of
  /// the worker's time. Zero without TLS.
  private var pace: Duration {
    hasTLS || handshakeCost != nil
      ? ((handshakeCost ?? Self.worstHandshakeCost) + Self.connectionCost) * 2 : .zero
  }

  /// Schedules the idle connections to close at even intervals, and all others at `scheduleEnd`.
  ///
  /// - Parameter deadline: when connections are force-closed. It may be only a second away, if the
  ///   stop has waited for relays first.
  func beginStop(idle: [UInt64], all: [UInt64], now: MonotonicTime, deadline: MonotonicTime) {
    isStopping = true
    let remaining = max(.zero, deadline - now)
    // The schedule may take half of the remaining time, and closing needs time too. So `lead` gets
    // at most a quarter.
    lead = min(lead, remaining / 4)
    holdsEnd = now + max(remaining / 2, remaining - .nanoseconds(timeouts.body.nanoseconds))
    let spread = min(.nanoseconds(timeouts.closeSpread.nanoseconds), remaining / 2)
    let length = min(spread, pace * idle.count)
    scheduleEnd = now + length
    for token in all { schedule[token] = scheduleEnd }
    for (index, token) in idle.enumerated() { schedule[token] = now + length / idle.count * index }
    // Connections accepted during the stop stay open until `state.schedulesEnd`. Do not extend that
    // time for a short schedule, so that they do not prolong a short stop.
    if length > Self.burst { state.extendSchedules(to: scheduleEnd) }
  }

  func endHolds(now: MonotonicTime) { holdsEnd = now }

  /// Called when the shutdown timeout is over.
  func beginForceClose(now: MonotonicTime) {
    isStopping = true
    isForceClosing = true
    endHolds(now: now)
  }

  /// When a stop closes this connection. A connection accepted during the stop stays open until no
  /// worker accepts any more. Otherwise its client would reconnect here and cost another handshake.
  func closeTime(of token: UInt64) -> MonotonicTime {
    schedule[token] ?? max(scheduleEnd, state.schedulesEnd + min(lead, Self.lastResponseTime))
  }

  /// When a quick restart closes a handshake that has waited for its client since `since`. That
  /// client has sent no request yet. The handshake stays while any worker still accepts, because it
  /// delays nobody until then.
  func handshakeEnd(waitingSince since: MonotonicTime) -> MonotonicTime {
    max(since + Self.restartHandshakeTime, scheduleEnd, state.schedulesEnd)
  }

  /// Whether the response that is being written closes its connection. Call it only while
  /// `closesConnections` is true.
  ///
  /// - Parameter isCongested: handshakes are queueing, so a reconnect would only add to them.
  func closesAfterResponse(_ token: UInt64, isCongested: Bool, now: MonotonicTime) -> Bool {
    if isForceClosing { return true }
    if isStopping {
      if isCloseDue(token, now: now) { return true }
      // A stop after a drain needs no paced closes, because the busy clients have left. In a quick
      // restart they are still connected.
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
