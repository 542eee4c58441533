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

/// Tells when to give memory back to the system, which malloc would keep: after most connections
/// have closed, or most handshakes have ended. One of those takes as much as five idle connections.
struct MemoryReturn {
  /// Below this, there is little to give back.
  private static let countMin = 256

  private var most = (connections: 0, handshakes: 0)

  /// - Parameters:
  ///   - connections: how many are open now.
  ///   - handshakes: how many of them wait for one, or are in it.
  ///   - begun: the most that were in one since the last call.
  mutating func isDue(connections: Int, handshakes: Int, of begun: Int) -> Bool {
    most = (max(most.connections, connections), max(most.handshakes, begun))
    let isDue = [(most.connections, connections), (most.handshakes, handshakes)]
      .contains { most, now in most - now >= max(Self.countMin, most / 2) }
    if isDue { most = (connections, handshakes) }
    return isDue
  }
}
