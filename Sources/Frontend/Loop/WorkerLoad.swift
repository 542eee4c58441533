import Sys
import Synchronization
import Telemetry

/// How much of its time each event loop has work to do, also while it waits for a processor. The
/// kernel knows this of its thread, so the loop itself measures nothing.
final class WorkerLoad: Sendable {
  /// A scrape that comes sooner gets the ratios of the one before.
  private static let interval: Duration = .seconds(1)

  private struct State {
    var since = MonotonicTime.now()
    var used: [Duration] = []
    var ratios: [Double] = []
  }

  private let state = Mutex(State())

  /// The ratio of each thread, from 0 to 1, since the last call.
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
        (state.since, state.used) = (now, used)
      }
      return state.ratios
    }
    return zip(threads, ratios).map { thread, ratio in
      MetricSample(ratio, [("thread", thread.name)])
    }
  }
}
