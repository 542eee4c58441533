package import Sys

/// What one failover has cost the clients of both ports.
package struct FailoverReport: Equatable, Sendable {
  package let from: ActiveNode
  /// The new target. It equals `from` if that node has come back.
  package let to: ActiveNode
  /// How long clients could not go straight to a node. It starts when the old target is paused,
  /// suspect or lost.
  package let gap: Duration
  package let endedAt: MonotonicTime
  package fileprivate(set) var clients = HoldTally()
}

/// What became of the clients that could not go to a node at once.
package struct HoldTally: Equatable, Sendable {
  package private(set) var held = 0
  /// Held clients that closed their connection.
  package private(set) var abandoned = 0
  /// Clients that got 503 or were disconnected, with or without a hold. Clients that were
  /// redirected to the last target instead (the fallback) are not counted.
  package private(set) var refused = 0
  package private(set) var longestWait = Duration.zero

  package mutating func countHold(waited: Duration, isAbandoned: Bool) {
    held += 1
    if isAbandoned { abandoned += 1 }
    longestWait = max(longestWait, waited)
  }

  package mutating func countRefusal() { refused += 1 }
}

/// Observes the destination, and makes a report of each failover. A failover's *gap* is the time
/// during which clients could not go straight to a node.
///
/// A suspicion or a pause that ends with the same node still active is no failover. If a failover
/// closely follows an expired pause, its gap counts from the start of that pause.
struct FailoverRecorder {
  /// How long a report waits for its counts. Held clients are counted shortly after the gap ends.
  static let settleTime = Duration.seconds(1)

  var tally = HoldTally()
  private var lastNode: ActiveNode?
  private var gapStart: MonotonicTime?
  private var isNodeLost = false
  /// Set when a pause expires. If a failover begins before `until`, its duration is measured from
  /// `gapStart`, when the pause first held clients.
  private var expiredPause: (gapStart: MonotonicTime, until: MonotonicTime)?
  /// The last failover, while its clients are still being counted.
  private var settling: FailoverReport?
  private var finished: [FailoverReport] = []

  mutating func observe(_ destination: Destination, now: MonotonicTime) {
    let isUndisturbed = lastNode.map(Destination.active) == destination
    if gapStart == nil, !isUndisturbed { beginGap(now: now) }
    if destination.node != lastNode { isNodeLost = true }
    guard case .active(let node) = destination else { return }
    if isNodeLost, let lastNode, let gapStart {
      finishReport()
      expiredPause = nil
      settling = FailoverReport(from: lastNode, to: node, gap: now - gapStart, endedAt: now)
    }
    lastNode = node
    gapStart = nil
    isNodeLost = false
  }

  /// Call this when a pause expires, before passing the resulting destination to `observe`.
  mutating func notePauseExpired(at deadline: MonotonicTime) {
    expiredPause = gapStart.map { ($0, deadline + Pause.timeMax) }
  }

  private mutating func beginGap(now: MonotonicTime) {
    if let expiredPause, now < expiredPause.until {
      gapStart = expiredPause.gapStart
      return
    }
    gapStart = now
    if settling == nil { tally = HoldTally() }
  }

  /// Returns each report once.
  mutating func removeReports(now: MonotonicTime) -> [FailoverReport] {
    if let settling, now - settling.endedAt >= Self.settleTime { finishReport() }
    defer { finished = [] }
    return finished
  }

  private mutating func finishReport() {
    guard var report = settling else { return }
    report.clients = tally
    // Keep only the newest reports, because nodes can flap.
    finished = finished.suffix(ActiveNodeSnapshot.changesMax - 1) + [report]
    settling = nil
    tally = HoldTally()
  }
}
