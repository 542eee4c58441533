import Sys

/// Records when each cluster was *shown*: seen by a probe of an address from Consul, `--vault-addr`
/// or `--vault-seed`. One probe says too little, because a load balancer or round-robin DNS shows
/// only some nodes at a time.
struct ClusterSightings {
  /// A cluster that is not shown for this long is forgotten.
  private static let gapMax = Duration.seconds(10)

  /// For each cluster other than the current one: when a probe first and last saw it.
  private var others: [String: (first: MonotonicTime, last: MonotonicTime)] = [:]
  private var ownLastShown = MonotonicTime.zero

  /// Whether another cluster was shown more recently than the current cluster.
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

  /// How long probes have seen cluster `id` without seeing the current cluster. Nil if they saw the
  /// current cluster more recently, or `id` is unknown.
  func timeShownInstead(_ id: String) -> Duration? {
    guard let times = others[id], times.last >= ownLastShown else { return nil }
    return times.last - max(times.first, ownLastShown)
  }

  func others(firstShownBefore time: MonotonicTime) -> [String] {
    others.filter { $0.value.first < time }.map(\.key)
  }
}
