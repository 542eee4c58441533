package import Sys

/// One client's wait for an active node, on either port: its share of `--hold-max`, and whether the
/// metrics and the failover report count it.
///
/// Held clients are released together, without pacing, because the redirector cannot know a
/// leader's capacity. A plain load balancer can also overload a new leader on PostgreSQL until it
/// seals itself, at twice the load. Vault's `max_parallel` prevents that.
package struct Hold {
  /// When the client was first held; nil if it never was.
  package private(set) var since: MonotonicTime?
  private var hasPermit = false
  /// False while the wait is too brief to count.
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

  /// Call it when the wait is more than jitter.
  ///
  /// - Returns: true the first time, when the caller adds it to its metric.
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
