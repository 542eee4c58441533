package import Sys

/// The times of a graceful stop. They all follow from its start and `--shutdown-timeout`.
package struct StopSchedule: Equatable, Sendable {
  /// How long a new passthrough client may have to wait in the kernel's backlog. Go clients allow
  /// ten seconds for their TLS handshake.
  package static let backlogWaitMax = Duration.seconds(7)

  /// A relay that has been quiet for this long is closed.
  package let quietTime: Duration
  /// When the passthrough port stops accepting, if its sockets come from systemd. New clients then
  /// wait in the backlog for the next process.
  package let acceptEnd: MonotonicTime
  /// One second before `deadline`, or less with a short timeout. From this time, a short silence
  /// closes a relay whose node has responded. The HTTP ports begin to stop by then, even if relays
  /// remain.
  package let lastSecond: MonotonicTime
  /// Just before `deadline`. From this time, a short silence closes a relay even if its node has
  /// not responded. So only requests in flight are left to be force-closed.
  package let quietEnd: MonotonicTime
  /// When the remaining connections are force-closed.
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
