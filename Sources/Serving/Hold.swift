package import Sys

/// One client's wait for an active node, on an HTTP or passthrough port. It tracks the client's
/// permit under `--hold-max`, and whether the metrics and the failover report count the wait.
///
/// Held clients are released together, without pacing, because the redirector cannot know a
/// leader's capacity. The burst can make a new leader on PostgreSQL storage seal itself. That also
/// happens behind a plain load balancer, at twice the load. Lowering Vault's `max_parallel`
/// prevents it.
package struct Hold {
  /// When the client was first held; nil if it never was.
  package private(set) var since: MonotonicTime?
  private var hasPermit = false
  /// Whether `beginCounting` has been called.
  private var isCounted = false

  package init() {}

  /// Begins or continues the wait.
  ///
  /// - Returns: false if too many clients are held.
  package mutating func acquire(from permits: Semaphore, now: MonotonicTime) -> Bool {
    if !hasPermit { hasPermit = permits.tryAcquire() }
    if hasPermit, since == nil { since = now }
    return hasPermit
  }

  /// Makes the wait count in the metrics and the failover report. Call it unless the target is only
  /// briefly suspect.
  ///
  /// - Returns: true on the first call. The caller then counts the hold in its metric.
  package mutating func beginCounting() -> Bool {
    defer { isCounted = true }
    return !isCounted
  }

  /// How long the client has waited; nil unless it is held and counted.
  package func countedWait(at now: MonotonicTime) -> Duration? {
    guard hasPermit, isCounted, let since else { return nil }
    return now - since
  }

  package mutating func release(to permits: Semaphore) {
    if hasPermit { permits.release() }
    hasPermit = false
  }
}
