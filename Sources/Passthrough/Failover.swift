import Redirect
import Sys

/// What is known against the node of a relay, once new connections no longer go there.
///
/// No state closes a relay that awaits a response. A stopping Vault closes its listener and blocks its
/// health check while it finishes its calls, and a dead process closes its own sockets.
///
/// An unreachable node's connections get a TCP keepalive probe each second, so those of a host
/// without power are reset within 3 s. A call to a frozen process, or one that a dead host has not
/// acknowledged, waits for the election and `responseTime`. Without a successor, only the idle
/// timeout ends a call to a frozen process.
struct Failover: Equatable {
  /// How long a node may still respond once it has a successor. If the response to `seal` were cut,
  /// the client's retry would seal the successor. That can still happen if a proxy shares one
  /// connection between clients, because another client's response then looks like that of `seal`.
  static let responseTime = Duration.seconds(5)

  /// When the relay closes in any case; nil until there is a successor.
  private(set) var end: MonotonicTime?

  /// Nil unless the node is known not to be active. A missing registration or an overdue probe
  /// proves nothing.
  ///
  /// - Parameters:
  ///   - state: nil if discovery no longer lists the node.
  ///   - earlier: what was known before.
  init?(state: NodeState?, hasSuccessor: Bool, after earlier: Failover?, now: MonotonicTime) {
    guard earlier != nil || hasSuccessor || Self.isInactive(state) else { return nil }
    end = earlier?.end
    if hasSuccessor, end == nil { end = now + Self.responseTime }
  }

  private static func isInactive(_ state: NodeState?) -> Bool {
    switch state {
    case .standby, .performanceStandby, .standbyWithoutActive, .disasterRecoverySecondary, .sealed,
      .uninitialized, .removed, .refusing, .unreachable:
      true
    // A critical check in Consul does not mean that the node is down: its agent may be.
    case .active, .critical, .unexpected, .untrusted, .unauthorized, .rateLimited, .unknown, nil:
      false
    }
  }
}
