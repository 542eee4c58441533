import Redirect
import Synchronization
import Sys
import Telemetry

/// Starts and expires pauses, and logs and counts them.
final class PauseControl: Sendable {
  private let cell: ActiveNodeCell
  private let log: Log
  private let started = Atomic(0)
  /// Whether a pause makes clients wait; false with `--hold 0`.
  let holdsClients: Bool

  init(cell: ActiveNodeCell, hold: HoldPolicy, log: Log, metrics: MetricsRegistry) {
    self.cell = cell
    holdsClients = hold.isEnabled
    self.log = log
    metrics.register { [self] in
      let count = Double(started.load(ordering: .relaxed))
      return [
        MetricFamily(
          "pauses_total", .counter, help: "Pauses started by POST /pause.", [MetricSample(count)])
      ]
    }
  }

  /// When to call `expire`.
  var deadline: MonotonicTime? { cell.pauseDeadline }

  func isActiveNode(_ peer: SocketAddress) -> Bool {
    // Parsing normalizes the spelling of an IPv6 address.
    cell.load().status.targetAddresses.contains {
      SocketAddress(numeric: $0, port: 0)?.host == peer.host
    }
  }

  func start(by peer: SocketAddress) -> Pause.Result {
    // If the process was frozen, an earlier pause may be past its deadline and not yet ended. End
    // that pause first, or this request would not start a new one.
    expire()
    let result = cell.pause()
    guard result == .started else { return result }
    started.add(1, ordering: .relaxed)
    log.warning(
      .pauseStarted,
      holdsClients
        ? "paused: new clients wait for the active node to stop"
        : "paused, but nobody is held: --hold is 0",
      metadata: ["node": "\(nodeName)", "peer": "\(peer)"])
    return result
  }

  func expire() {
    let hasExpired = cell.expirePause()
    guard hasExpired else { return }
    log.warning(
      .pauseExpired, "the node is still active; clients go there again",
      metadata: ["node": "\(nodeName)"])
  }

  private var nodeName: String { cell.load().node?.name ?? "none" }
}
