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
///
/// And whenever the process has grown by a quarter. Each worker's arena keeps its own peak, and
/// each worker may have had all places.
struct MemoryReturn {
  /// Below these, there are less than 5 MB to give back.
  private static let least = (connections: 256, handshakes: 100)
  private static let growthMin: UInt64 = 8 << 20

  private var most = (connections: 0, handshakes: 0)
  /// The fewest resident bytes since memory was last given back.
  private var residentMin = UInt64.max

  /// - Parameter resident: the bytes that the process has now.
  mutating func hasGrown(to resident: UInt64) -> Bool {
    residentMin = min(residentMin, resident)
    guard resident - residentMin >= max(Self.growthMin, residentMin / 4) else { return false }
    residentMin = resident
    return true
  }

  /// - Parameters:
  ///   - connections: how many are open now.
  ///   - handshakes: how many of them wait for one, or are in it.
  ///   - begun: the most that were in one since the last call.
  mutating func isDue(connections: Int, handshakes: Int, of begun: Int) -> Bool {
    most = (max(most.connections, connections), max(most.handshakes, begun))
    let isDue =
      most.connections - connections >= max(Self.least.connections, most.connections / 2)
      || most.handshakes - handshakes >= max(Self.least.handshakes, most.handshakes / 2)
    if isDue { most = (connections, handshakes) }
    return isDue
  }
}
