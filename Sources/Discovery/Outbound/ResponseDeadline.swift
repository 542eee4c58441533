import Sys

/// Keeps a request's deadline across reloads. A reload cancels the request and sends it again. If
/// that restarted the timeout, frequent reloads would keep a hung server from ever timing out.
struct ResponseDeadline {
  /// A resent request's timeout is not cut below this, so that a working server can respond. This
  /// time is shorter than `DiscoveryThread.reloadInterval`, so the request ends before the next
  /// reload can cancel it.
  private static let timeoutMin = Duration.seconds(1)

  private var deadline: MonotonicTime?

  /// Shortens the request's timeouts to the time that remains until the cancelled request's
  /// deadline.
  mutating func apply(to request: inout OutboundRequest, now: MonotonicTime) {
    let own = now + request.timeout
    let earliest = min(deadline ?? own, own)
    deadline = earliest
    request.timeout = min(request.timeout, max(earliest - now, Self.timeoutMin))
    request.connectTimeout = min(request.connectTimeout, request.timeout)
  }

  /// Call it when the request has a result, or the next one goes to another server.
  mutating func clear() { deadline = nil }
}
