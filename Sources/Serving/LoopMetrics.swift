import Sys
import Synchronization
package import Telemetry

/// The busy ratio of each event loop, including time spent waiting for a CPU. The kernel measures
/// this for each thread, so the loop itself measures nothing.
final class LoopLoad: Sendable {
  /// A scrape within this time of the last measurement gets the same ratios again.
  private static let interval: Duration = .seconds(1)

  private struct State {
    var since = MonotonicTime.now()
    var used: [Duration] = []
    var ratios: [Double] = []
  }

  private let state = Mutex(State())

  /// The busy ratio of each thread since the previous measurement, from 0 to 1.
  func samples(_ threads: [NamedThread]) -> [MetricSample] {
    let used = threads.map { $0.busyTime ?? .zero }
    let ratios = state.withLock { state in
      let now = MonotonicTime.now()
      if state.ratios.count < used.count || now - state.since >= Self.interval {
        let time = max(now - state.since, .nanoseconds(1))
        state.ratios = used.enumerated().map { index, used in
          let before = index < state.used.count ? state.used[index] : .zero
          return min(1, max(0, (used - before) / time))
        }
        state.since = now
        state.used = used
      }
      return state.ratios
    }
    return zip(threads, ratios).map { thread, ratio in
      MetricSample(ratio, [("thread", thread.name)])
    }
  }
}

extension MetricFamily {
  /// The count of rejected connections for one reason. The acceptor and the front end each report
  /// their own reasons.
  package static func connectionsRejected(_ count: Double, reason: String) -> MetricFamily {
    MetricFamily(
      "connections_rejected_total", .counter,
      help: "Connections refused, by reason; for the limit, how often none could be accepted.",
      [MetricSample(count, [("reason", reason)])])
  }
}

extension [LoopGroup] {
  /// The metrics of the listeners and their event loops.
  ///
  /// - The passthrough port counts too in the `accept_` metrics, in `listen_drops_total`, and in
  ///   the rejections with reason `limit`.
  /// - Some rise of `listen_drops_total` is normal, because the kernel also counts resets that
  ///   arrive after their connection has closed.
  package var metrics: [MetricFamily] {
    let accepts = flatMap(\.controls).map(\.accepts)
    return [
      .connectionsRejected(accepts.sum(.limitReached), reason: "limit"),
      MetricFamily(
        "accept_pauses_total", .counter,
        help: "Times that a worker paused accepting, at the connection limit or after an error.",
        [MetricSample(accepts.sum(.pause))]),
      MetricFamily(
        "accept_errors_total", .counter,
        help: "Times that accept(2) failed, as when file descriptors or memory ran out.",
        [MetricSample(accepts.sum(.error))]),
      MetricFamily(
        "listen_drops_total", .counter,
        help: "Segments that the kernel dropped at the listeners, as when a backlog was full.",
        [MetricSample(flatMap(\.sockets).reduce(0) { $0 + Double($1.drops) })]),
      MetricFamily(
        "listener_failures_total", .counter,
        help: "Connections that failed before they were served.",
        map { group in
          let failures = Outcome.failures.map(group.total).reduce(0, +)
          return MetricSample(Double(failures), [("listener", group.name)])
        }),
      MetricFamily(
        "listener_failing", .gauge,
        help: "1 while nearly all recent connections of a listener fail for this cause.",
        flatMap { group in
          let cause = group.problem?.cause
          return Outcome.failures.map {
            MetricSample($0 == cause ? 1 : 0, [("listener", group.name), ("cause", $0.rawValue)])
          }
        }),
      MetricFamily(
        "draining", .gauge,
        help: "1 while a drain, a shutdown or stuck workers fail the health checks; "
          + "0 in a quick restart.",
        [MetricSample(contains(where: \.lifecycle.isDraining) ? 1 : 0)]),
      MetricFamily(
        "event_loop_busy_ratio", .gauge,
        help: "How much of the time since the last scrape an event loop was busy, from 0 to 1.",
        flatMap { $0.load.samples($0.threads.withLock { $0 }) }),
    ]
  }
}
