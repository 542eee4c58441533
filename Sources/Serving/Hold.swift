package import Sys

/// One client's wait for an active node, on an HTTP or passthrough port. A held client takes one of
/// the `--hold-max` permits.
///
/// Known limit: held clients are all released at once, because the redirector cannot know a
/// leader's capacity. With PostgreSQL storage, that burst can exhaust the database's connections,
/// so that the new leader seals itself. Lowering Vault's `max_parallel` prevents that. Behind a
/// plain load balancer, the leader seals itself too, but only at twice the load.
package struct Hold {
  /// When the client was first held; nil if it never was.
  package private(set) var since: MonotonicTime?
  private var hasPermit = false
  /// Whether the metrics and the `FailoverReport` count this wait.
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

  /// Makes the wait count in the metrics and the `FailoverReport`. Callers skip this while the
  /// target has been suspect for under 50 ms, because that is usually jitter.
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
