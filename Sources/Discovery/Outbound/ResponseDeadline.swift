import Sys

/// Lets a request's timeout run across reloads. A reload cancels the request and sends it again, so
/// with frequent reloads a server that hangs would otherwise never time out.
struct ResponseDeadline {
  /// A working server needs some time for the repeated request. This is shorter than
  /// `DiscoveryThread.reloadInterval`, so the next reload does not cancel that request too.
  private static let timeoutMin = Duration.seconds(1)

  private var deadline: MonotonicTime?

  /// Shortens the request's timeouts to what the cancelled requests have left.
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
