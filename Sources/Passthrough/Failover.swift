import Redirect
import Sys

/// Marks a relay whose node is no longer active, and sets the deadline for closing that relay.
///
/// A relay that awaits a response is not closed just because its node looks dead. A stopping Vault
/// closes its listener or blocks its health check, but still finishes its requests. Unless the
/// client or a stop ends it, the relay waits until one of these happens:
/// - The node's process dies, which closes its sockets.
/// - TCP keepalive fails. On an unreachable node, this detects a power loss within 3 s. It does not
///   detect a frozen process, and does not run while sent bytes are unacknowledged.
/// - Another node has been the target for `responseTime`.
/// - The idle timeout expires.
struct Failover: Equatable {
  /// How long the old node may still respond once another node is the target. A `seal` request
  /// itself causes a failover. If the relay closed at once, the client could miss the response and
  /// retry. The retry would seal the new node too.
  ///
  /// Known limit: the relay closes sooner if the node has responded. But a proxy may send several
  /// clients' requests over one connection. The response may then be another client's, while `seal`
  /// is still running.
  static let responseTime = Duration.seconds(5)

  /// When the relay closes in any case; nil until clients go to another node or address.
  private(set) var end: MonotonicTime?

  /// Returns nil while the relay's node may still be active. A node that is merely unlisted, or
  /// whose probe is late, may still be active.
  ///
  /// - Parameters:
  ///   - state: the node's state; nil if discovery no longer lists the node.
  ///   - hasSuccessor: whether clients now go to another node or address.
  ///   - earlier: the relay's previous `Failover`. It stays in effect, with its deadline.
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
