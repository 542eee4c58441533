import Redirect
import Sys

/// Marks a relay whose node is no longer active, and sets the deadline for closing that relay.
///
/// The node's state alone never closes a relay that awaits a response. A stopping Vault looks dead
/// while it finishes its calls: it closes its listener and blocks its health check. And if the
/// process really dies, its sockets close anyway.
///
/// Connections to an unreachable node get a TCP keepalive probe each second, so they are reset
/// within 3 s if the host has lost power. Keepalive does not end a call to a frozen process, or a
/// call that a dead host has not acknowledged. Such a call ends `responseTime` after the election.
/// Without a successor, only the idle timeout ends a call to a frozen process.
struct Failover: Equatable {
  /// How long the old node may still respond once it has a successor. If the response to a `seal`
  /// request were cut off, the client's retry would seal the successor. That can still happen
  /// behind a proxy that shares one connection between clients, where another client's response can
  /// be mistaken for the response to `seal`.
  static let responseTime = Duration.seconds(5)

  /// When the relay closes in any case; nil until there is a successor.
  private(set) var end: MonotonicTime?

  /// Returns nil while the node may still be active: it has no successor, is not known to be
  /// inactive, and `earlier` is nil. A missing registration or an overdue probe proves nothing.
  ///
  /// - Parameters:
  ///   - state: nil if discovery no longer lists the node.
  ///   - earlier: the relay's previous `Failover`, whose deadline is kept.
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
    // A critical check in Consul may mean that only the node's Consul agent is down.
    case .active, .critical, .unexpected, .untrusted, .unauthorized, .rateLimited, .unknown, nil:
      false
    }
  }
}
