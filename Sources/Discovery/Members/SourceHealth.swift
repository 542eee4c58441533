import Redirect
import Sys

/// Whether discovery gets responses, and when the target was last confirmed.
///
/// An unconfirmed target is kept because Vault may work while Consul is down, but only until
/// `--stale-limit`, because an old address is a risk to tokens. A leaderless Consul that still
/// lists the node as active extends this. Health fails sooner, after `--health-stale`, since other
/// redirectors may know better; its default outlasts an election in Consul.
struct SourceHealth {
  enum Failure {
    case noResponse, partial, stale
  }

  /// The source sends no requests of its own, so only the nodes' responses show that it works.
  let isMeasuredByProbes: Bool
  /// Zero: what is known never expires.
  let staleLimit: Duration
  private(set) var state = DiscoveryStatus.State.starting
  private(set) var lastSuccess: Moment?
  /// When the target, or the lack of one, was last confirmed.
  private(set) var lastKnown: Moment?
  /// The source's last error, or what was wrong with its last list.
  private(set) var error: String?
  private(set) var lastFailure = Failure.noResponse
  private(set) var failureCount = 0
  private(set) var expiryCount = 0

  var isFailing: Bool { state == .silent || state == .expired }

  /// When what is known becomes too old to use. The time also runs while the source seems to
  /// respond, since a hanging query is noticed late.
  var staleAt: MonotonicTime? { lastKnown.flatMap(staleTime(after:)) }

  func staleTime(after confirmation: Moment) -> MonotonicTime? {
    staleLimit > .zero ? confirmation.monotonic + staleLimit : nil
  }

  /// The same, while there is something to expire.
  func expiry(hasTarget: Bool) -> MonotonicTime? { hasTarget || state == .silent ? staleAt : nil }

  /// A registry has responded with `list`.
  mutating func record(
    _ list: MemberList, after previous: MemberList?, target: RedirectTarget?, isProbed: Bool,
    now: Moment
  ) {
    let listsTarget = list.members.contains { $0.target == target && $0.claim == .active }
    switch list.completeness {
    case .partial where !list.hasActive:
      fail(list.warning ?? "the registry is being rebuilt", as: .partial)
    case .complete, .partial:
      succeed(at: now)
      error = list.warning
      // With probes, the target can be a node that the registry lists as a standby.
      if !isProbed || target == nil || listsTarget { confirm(at: now) }
    case .stale:
      fail(list.warning ?? "the response is stale", as: .stale)
      // A stale list confirms that no node is active only if no better one has said so.
      let isBestKnown = previous == nil || previous?.completeness == .stale
      if listsTarget || (target == nil && isBestKnown) { confirm(at: now) }
    }
  }

  mutating func record(probe state: HealthState, hasTarget: Bool, now: Moment) {
    guard isMeasuredByProbes, state.isReported else { return }
    succeed(at: now)
    // Only its own response confirms a target.
    if !hasTarget { confirm(at: now) }
  }

  /// Fails if probes are all there is, and no node responds to them.
  ///
  /// - Parameter warning: what is wrong with the list of members.
  mutating func review(_ prober: Prober?, warning: String?) {
    guard isMeasuredByProbes, let prober else { return }
    if prober.isComplete, !prober.hasResponse {
      fail(prober.failures)
    } else if state == .current {
      error = warning
    }
  }

  /// What was known before stays in use.
  mutating func fail(_ reason: String, as failure: Failure = .noResponse) {
    if !isFailing { state = .silent }
    error = reason
    lastFailure = failure
    failureCount += 1
  }

  mutating func confirm(at time: Moment) { lastKnown = time }

  /// The last process's target is used, and ages from its confirmation.
  mutating func restore(confirmed time: Moment) {
    lastSuccess = time
    lastKnown = time
  }

  mutating func expire() {
    state = .expired
    expiryCount += 1
  }

  private mutating func succeed(at time: Moment) {
    state = .current
    lastSuccess = time
  }
}
