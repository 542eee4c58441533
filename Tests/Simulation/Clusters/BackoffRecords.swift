@testable import Discovery

/// Records which nodes have turned requests away, and checks that probes slow down.
struct BackoffRecords {
  private struct Node {
    /// The end of `Retry-After`, or of the shortest back-off, for probes and for other requests.
    var retryAt: (health: Int64, leader: Int64) = (0, 0)
    var throttledUntil: Int64 = 0
    /// The health probes of the last second while it is throttled.
    var probes: [Int64] = []
    /// Its last health probe was rejected, so its state stays hidden until the next one has ended.
    var isHidden = false
  }

  private var nodes: [String: Node] = [:]
  /// Until when some node is probed slowly.
  private var slowUntil: Int64 = -1

  mutating func received(_ result: OutboundResult, from key: String, isHealth: Bool, now: Int64) {
    if isHealth, nodes[key]?.isHidden == true {
      nodes[key]?.isHidden = false
      slowUntil = max(slowUntil, now)
    }
    guard result.isProbeRejected else { return }
    var node = nodes[key] ?? Node()
    if isHealth { node.isHidden = true }
    let response = try? result.get()
    let seconds = response?.fields["retry-after"].flatMap { Int64($0) } ?? 0
    let retryAt = now + max(500, seconds * 1000)
    if isHealth { node.retryAt.health = retryAt } else { node.retryAt.leader = retryAt }
    if isHealth, response != nil { node.throttledUntil = now + 60_000 }
    slowUntil = max(slowUntil, retryAt, node.throttledUntil)
    nodes[key] = node
  }

  mutating func probed(_ key: String, now: Int64) throws {
    guard var node = nodes[key] else { return }
    if now < node.retryAt.health {
      throw Violation(
        "a node that rejects a probe is left alone for a while",
        "\(key) is probed \(node.retryAt.health - now) ms early")
    }
    guard now < node.throttledUntil else { return }
    node.probes = node.probes.filter { now - $0 < 1000 } + [now]
    nodes[key] = node
    if node.probes.count > 2 {
      throw Violation("a rate-limited node gets two probes a second at most", key)
    }
  }

  mutating func keep(_ keys: [String]) { nodes = nodes.filter { keys.contains($0.key) } }

  func isBackingOff(_ key: String, now: Int64) -> Bool {
    guard let retryAt = nodes[key]?.retryAt else { return false }
    return now < max(retryAt.health, retryAt.leader)
  }

  /// How many milliseconds longer a failover may take. While the old active node hides its state,
  /// the new one is found by the regular probe of a standby, once a second plus jitter.
  func allowance(since: Int64) -> Int64 {
    let wasHidden = since <= slowUntil || nodes.values.contains(where: \.isHidden)
    return wasHidden ? 1250 : 0
  }
}
