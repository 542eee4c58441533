import Redirect
import Sys

/// Whether discovery gets responses, and when the target was last confirmed. Consul confirms the
/// target by listing it as active, even while Consul has no leader. The target confirms itself by
/// responding to a probe as active.
///
/// An unconfirmed target is kept, because Vault may work while Consul is down. But there are two
/// limits:
///
/// - After `--health-stale`, the health check fails, since other redirectors may have newer
///   information. The default outlasts an election in Consul.
/// - After `--stale-limit`, the target is dropped, because tokens could reach whoever has its
///   address by now.
struct SourceHealth {
  enum Failure {
    case noResponse, partial, stale
  }

  /// The source sends no requests of its own, so only the nodes' responses show that it works.
  let isMeasuredByProbes: Bool
  /// `--stale-limit`. Zero means that what is known never expires.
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

  /// When the last confirmation reaches `--stale-limit`; nil without a confirmation or a limit. The
  /// limit runs even if no query has failed yet, because a query may hang until its timeout.
  var staleAt: MonotonicTime? { lastKnown.flatMap(staleTime(after:)) }

  func staleTime(after confirmation: Moment) -> MonotonicTime? {
    staleLimit > .zero ? confirmation.monotonic + staleLimit : nil
  }

  /// When to call `expire`: at `staleAt`. The target can expire, and so can the last response of a
  /// failing member source (`.silent`). Nil if there is neither.
  func expiry(hasTarget: Bool) -> MonotonicTime? { hasTarget || state == .silent ? staleAt : nil }

  /// Consul has responded with `list`.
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
      // With probes, a node can be the target while Consul still lists it as a standby. Such a list
      // does not confirm the target.
      if !isProbed || target == nil || listsTarget { confirm(at: now) }
    case .stale:
      fail(list.warning ?? "the response is stale", as: .stale)
      // Even a stale list confirms a target that it lists as active. It confirms the lack of a
      // target only if the previous list was stale too, or there was none.
      let isBestKnown = previous == nil || previous?.completeness == .stale
      if listsTarget || (target == nil && isBestKnown) { confirm(at: now) }
    }
  }

  mutating func record(probe state: HealthState, hasTarget: Bool, now: Moment) {
    guard isMeasuredByProbes, state.isReported else { return }
    succeed(at: now)
    // Any node's response confirms the lack of a target. A target is confirmed only by a response
    // from the target.
    if !hasTarget { confirm(at: now) }
  }

  /// Without Consul, records a failure if no node responds to probes.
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

  /// Records a failure. What was known before stays in use.
  mutating func fail(_ reason: String, as failure: Failure = .noResponse) {
    if !isFailing { state = .silent }
    error = reason
    lastFailure = failure
    failureCount += 1
  }

  mutating func confirm(at time: Moment) { lastKnown = time }

  /// Adopts the confirmation time from the state file, so that a restart does not reset
  /// `--stale-limit`.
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
