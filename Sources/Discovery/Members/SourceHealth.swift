import Redirect
import Sys

/// Whether discovery gets responses, and when the target was last confirmed.
///
/// An unconfirmed target is kept, because Vault may work while Consul is down. It is dropped after
/// `--stale-limit`, because tokens could reach whoever has the old address. A Consul without a
/// leader still confirms a node that it lists as active.
///
/// The health check fails sooner, after `--health-stale`, since other redirectors may have newer
/// information. That flag's default outlasts an election in Consul.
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
  /// time runs even while the source seems to work, since a hanging query is noticed late.
  var staleAt: MonotonicTime? { lastKnown.flatMap(staleTime(after:)) }

  func staleTime(after confirmation: Moment) -> MonotonicTime? {
    staleLimit > .zero ? confirmation.monotonic + staleLimit : nil
  }

  /// When to call `expire`. Nil if nothing can expire: there is no limit or confirmation, or there
  /// is no target and the source works or has expired already.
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
      // With probes, the target may be listed as a standby, and such a list does not confirm it.
      if !isProbed || target == nil || listsTarget { confirm(at: now) }
    case .stale:
      fail(list.warning ?? "the response is stale", as: .stale)
      // Without a target, a stale list counts as a confirmation only if no better list came before
      // it.
      let isBestKnown = previous == nil || previous?.completeness == .stale
      if listsTarget || (target == nil && isBestKnown) { confirm(at: now) }
    }
  }

  mutating func record(probe state: HealthState, hasTarget: Bool, now: Moment) {
    guard isMeasuredByProbes, state.isReported else { return }
    succeed(at: now)
    // Any node's response confirms the lack of a target. A target is confirmed only by its own
    // response.
    if !hasTarget { confirm(at: now) }
  }

  /// Without a registry, records a failure if no node responds to probes.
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

  /// Adopts the saved target's confirmation time, so that `--stale-limit` runs on from there.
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
