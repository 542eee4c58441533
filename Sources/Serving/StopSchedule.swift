package import Sys

/// The times of a graceful stop. They all follow from its start and `--shutdown-timeout`.
package struct StopSchedule: Equatable, Sendable {
  /// How long a new passthrough client may have to wait in the kernel's backlog. Go clients allow
  /// ten seconds for their TLS handshake.
  package static let backlogWaitMax = Duration.seconds(7)

  /// A relay that has been quiet for this long is closed.
  package let quietTime: Duration
  /// After this, passthrough clients wait in an activated socket for the next process.
  package let acceptEnd: MonotonicTime
  /// From here on, a relay closes after its next response, and all ports stop in any case.
  package let lastSecond: MonotonicTime
  /// Every relay that is quiet at all closes now, so that only requests in flight are force-closed.
  package let quietEnd: MonotonicTime
  /// What is still open is force-closed.
  package let deadline: MonotonicTime

  package init(start: MonotonicTime, timeout: Duration) {
    let finalPeriod = min(.seconds(1), timeout / 2)
    deadline = start + timeout
    quietTime = timeout / 2
    acceptEnd = deadline - Self.backlogWaitMax
    lastSecond = deadline - finalPeriod
    quietEnd = deadline - finalPeriod / 8
  }
}
