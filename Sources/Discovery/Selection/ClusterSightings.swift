import Sys

/// When the configured addresses have shown which cluster. A load balancer, or a name server that
/// rotates its records, shows only some nodes at a time, so one probe says too little.
struct ClusterSightings {
  /// A cluster that is not shown for this long is forgotten.
  private static let gapMax = Duration.seconds(10)

  /// The clusters other than the one in use.
  private var others: [String: (first: MonotonicTime, last: MonotonicTime)] = [:]
  private var ownLastShown = MonotonicTime.zero

  /// Another cluster has been shown since the one in use last was.
  var hasOnlyOthers: Bool { others.values.contains { $0.last > ownLastShown } }

  mutating func record(_ shown: Set<String>, own: String?, now: MonotonicTime) {
    others = others.filter { id, times in
      let isRecent = shown.contains(id) || now - times.last < Self.gapMax
      return isRecent && id != own
    }
    for id in shown {
      if id == own {
        ownLastShown = now
      } else {
        others[id] = (first: others[id]?.first ?? now, last: now)
      }
    }
  }

  /// For how long this cluster has been shown, and the one in use has not; nil if it has not been
  /// shown since.
  func timeShownInstead(_ id: String) -> Duration? {
    guard let times = others[id], times.last >= ownLastShown else { return nil }
    return times.last - max(times.first, ownLastShown)
  }

  func others(firstShownBefore time: MonotonicTime) -> [String] {
    others.filter { $0.value.first < time }.map(\.key)
  }
}
