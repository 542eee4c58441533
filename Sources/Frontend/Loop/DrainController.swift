import Serving
import Sys

/// Decides when a worker closes each connection as the redirector drains, restarts or shuts down.
///
/// In a drain, and just before a quick restart, some responses carry `Connection: close`, so that
/// the client sends no further request on that connection. The client reconnects at once, often to
/// this redirector. If every response closed its connection, every request would cost a TLS
/// handshake. So closes are *paced*: spaced out so that handshakes take half of the worker's time.
///
/// A shutdown or a quick restart ends with a *stop*, in which `schedule` gives each open connection
/// a time to close. A request in flight may finish after that time.
///
/// Known limits of a quick restart:
/// - The paced closes delay the restart, and cost busy clients handshakes.
/// - The health port is closed between the two processes, so one health check can fail.
/// - The next process cannot start until this process exits. So a client that stalls in its request
///   can keep new clients waiting in the kernel's backlog for ten seconds.
final class DrainController {
  /// How far closes may run ahead of `pace`, so that the first few connections close at once.
  private static let burst: Duration = .milliseconds(100)
  /// Replaces `burst` in a quick restart, so that more connections end with `Connection: close`.
  /// Otherwise the stop would close them while they are idle, which can race with a new request.
  private static let restartBurst: Duration = .seconds(1)
  /// The CPU time that a new connection costs in addition to `handshakeCost`.
  private static let connectionCost: Duration = .microseconds(250)
  /// A connection that was accepted during a stop stays open this long after accepting ends, so
  /// that a busy client can still get a response with `Connection: close`. The time is short,
  /// because new clients wait for the next process meanwhile.
  private static let lastResponseTime: Duration = .milliseconds(250)
  /// How long a quick restart allows for a client's whole handshake: two round trips on a long
  /// path, and a retransmission. It is short, because new clients wait for the next process
  /// meanwhile.
  private static let restartHandshakeTime: Duration = .seconds(2)
  /// The cost of a handshake with an RSA-4096 key, assumed until a full handshake is measured.
  private static let worstHandshakeCost: Duration = .milliseconds(5)

  private let state: FrontendState
  private let timeouts: FrontendLimits.Timeouts
  private let hasTLS: Bool
  /// The moving average of a full handshake's duration; nil until one is measured.
  private var handshakeCost: Duration?
  /// Each paced close moves this time forward by `pace`. No further paced close is allowed while
  /// this time is more than `burst` (or `restartBurst`) in the future.
  private var pacedUntil = MonotonicTime.zero
  /// During a stop, the time to close each connection, by token. Connections accepted after the
  /// stop began are not listed.
  private var schedule: [UInt64: MonotonicTime] = [:]
  /// A response may close its connection this long before the scheduled time. That is safer than
  /// closing an idle connection, which can race with a new request (RFC 9112 §9.5).
  private var lead = Duration.seconds(1)
  /// When the schedule ends. The worker accepts connections until then.
  private(set) var scheduleEnd = MonotonicTime.zero
  /// During a stop, holds end at this time. It is earlier than the stop's deadline, so that a
  /// client can still finish sending its request's body.
  private(set) var holdsEnd = MonotonicTime(nanoseconds: .max)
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

  /// Whether a drain, a quick restart or a stop is under way, so that responses may close
  /// connections that would otherwise be kept alive.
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
    // Limit `lead` to a quarter of the remaining time, so that all closes come well before the
    // deadline. The schedule may take half of that time, and newly accepted connections close up to
    // `lead` after the schedule ends.
    lead = min(lead, remaining / 4)
    holdsEnd = now + max(remaining / 2, remaining - .nanoseconds(timeouts.body.nanoseconds))
    let spread = min(.nanoseconds(timeouts.closeSpread.nanoseconds), remaining / 2)
    let length = min(spread, pace * idle.count)
    scheduleEnd = now + length
    for token in all { schedule[token] = scheduleEnd }
    for (index, token) in idle.enumerated() { schedule[token] = now + length / idle.count * index }
    // Tell all workers to keep newly accepted connections open until this schedule ends. Skip that
    // for a short schedule, so that those connections do not prolong a stop that is nearly over.
    if length > Self.burst { state.extendSchedules(to: scheduleEnd) }
  }

  func endHolds(now: MonotonicTime) { holdsEnd = now }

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

  /// When a quick restart closes an unfinished handshake whose timeout counts from `since`. The
  /// client has sent no request yet. The handshake stays open while any worker still accepts,
  /// because this process could not exit before then anyway.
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
      // Close ahead of the schedule only in a quick restart, where busy clients are still
      // connected. In any other stop, the preceding drain has moved them to other redirectors.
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
