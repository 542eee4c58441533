package import Sys

/// The times of a graceful stop. They all follow from its start and `--shutdown-timeout`.
package struct StopSchedule: Equatable, Sendable {
  /// The longest that a stop leaves a new passthrough client in the kernel's backlog. It is less
  /// than the ten seconds that Go clients allow for their TLS handshake.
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
  /// Just before `deadline`. From this time, a short silence closes a quiet relay even if its node
  /// has not responded. Otherwise the deadline would force-close that relay, and count it as a
  /// request in flight.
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
