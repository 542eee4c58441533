import FoundationEssentials
import Redirect
import Sys

/// One member's probe results, and when to probe it next.
struct ProbedNode {
  /// An active node's response is late after this time.
  static let lateAfter = Duration.milliseconds(250)
  /// How long probes stay slow after a rate limit. The quota refills in between, and fast probes
  /// would use it up again.
  private static let throttleTime = Duration.seconds(60)
  /// The pause between two requests for the active time.
  private static let activeTimeInterval = Duration.milliseconds(500)

  private(set) var member: Member
  private(set) var result = ProbeResult.pending
  /// The cluster that it last reported; nil once it is known not to serve.
  private(set) var clusterID: String?
  /// When the last probe ended.
  private(set) var probedAt: MonotonicTime?
  /// When the last probe was sent to which Vault responded.
  private(set) var respondedAt = MonotonicTime.zero
  /// When the last probe was sent that has ended.
  private(set) var lastSentAt = MonotonicTime.zero
  var timer = ResponseTimer()
  /// When its misses began.
  private(set) var failingSince = MonotonicTime.zero
  /// It was active, and has at most turned probes away since.
  private(set) var isPresumedActive = false
  private(set) var throttledUntil = MonotonicTime.zero
  /// When its URL began to lead to another host.
  private var movedAt: MonotonicTime?
  private var schedule = Schedule.due(.zero)
  /// Nothing is sent before these times, even if another node's result calls for it.
  private var earliest = (health: MonotonicTime.zero, activeTime: MonotonicTime.zero)

  /// A node has one open health probe at most.
  private enum Schedule: Equatable {
    case due(MonotonicTime)
    case open(since: MonotonicTime)
    /// It has no address.
    case never
  }

  init(_ member: Member, movedAt: MonotonicTime? = nil) {
    self.member = member
    self.movedAt = movedAt
    guard case .unresolved(let failure) = member.endpoint else { return }
    schedule = .never
    if let failure { result = .failed(.unreachable(failure), misses: 1) }
  }

  /// Keeps the results, although the member's target or addresses may have changed.
  mutating func update(_ new: Member) {
    // A response from the old endpoint will not be used.
    if new.endpoint != member.endpoint { restart(now: .zero) }
    member = new
  }

  /// When the next request is due, or a response is late.
  var nextAt: MonotonicTime? {
    [healthDueAt, activeTimeDueAt, lateAt, timer.deadline].compactMap(\.self).min()
  }

  var lateAt: MonotonicTime? {
    guard case .open(let time) = schedule, result.isActive else { return nil }
    return time + Self.lateAfter
  }

  private var healthDueAt: MonotonicTime? {
    if case .due(let time) = schedule { max(time, earliest.health) } else { nil }
  }

  private var activeTimeDueAt: MonotonicTime? {
    result.activeTime?.request == .due ? earliest.activeTime : nil
  }

  /// The age of the oldest connection that cannot lead to its old host; nil if it has not moved.
  /// libcurl compares whole seconds, hence one less.
  func connectionAgeMax(now: MonotonicTime) -> Duration? {
    movedAt.map { max(.zero, now - $0 - .seconds(1)) }
  }

  /// The requests that are due.
  ///
  /// - Parameter gap: the shortest time until the next ones.
  mutating func due(now: MonotonicTime, gap: Duration) -> [Probe] {
    guard let endpoint = member.knownEndpoint else { return [] }
    let next = now + (now < throttledUntil ? Probe.backoff(retryAfter: nil) : gap)
    var probes: [Probe] = []
    timer.advance(to: now)
    if let time = healthDueAt, time <= now {
      (schedule, earliest.health) = (.open(since: now), next)
      timer.start(now: now)
      probes.append(.health(endpoint))
    }
    if let time = activeTimeDueAt, time <= now {
      earliest.activeTime = next
      result.activeTime?.request = .open
      probes.append(.leader(endpoint))
    }
    return probes
  }

  /// - Parameter counts: whether a missing response counts against the node.
  mutating func take(_ report: HealthReport, sent: MonotonicTime, now: MonotonicTime, counts: Bool)
  {
    let state = report.state
    (probedAt, lastSentAt) = (now, sent)
    timer.stop(hasResponse: state.status != 0, now: now)
    if state.isReported { respondedAt = sent }
    if result.misses == 0 { failingSince = now }
    result = ProbeResult(state, after: result, counts: counts)
    if case .failed = result {} else { clusterID = report.clusterID }
    guard state.isTurnedAway else { return isPresumedActive = state == .active }
    earliest.health = now + Probe.backoff(retryAfter: report.retryAfter)
    if case .rateLimited = state { throttledUntil = now + Self.throttleTime }
  }

  mutating func take(activeSince: Date?) {
    result.activeTime = .init(hasResponse: true, since: activeSince)
  }

  mutating func scheduleProbe(at time: MonotonicTime) { schedule = .due(time) }

  mutating func hurry(now: MonotonicTime) {
    if case .due(let time) = schedule { schedule = .due(min(time, now)) }
  }

  /// Forgets its open requests, and makes them due.
  mutating func restart(now: MonotonicTime) {
    if schedule != .never { schedule = .due(now) }
    result.activeTime?.retry()
  }

  /// It counts as active again only after its next response.
  mutating func markOverdue() {
    if case .active(let time) = result { result = .overdue(time) }
    isPresumedActive = false
  }

  mutating func requestActiveTime() { result.activeTime?.request = .due }

  /// Requests the active time again after a while: it may be re-elected between two probes.
  mutating func refreshActiveTime(now: MonotonicTime) {
    if result.activeTime?.request == .idle, now >= earliest.activeTime + Self.activeTimeInterval {
      requestActiveTime()
    }
  }
}
