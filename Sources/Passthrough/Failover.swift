import Redirect
import Sys

/// How long a relay may stay with a node that is no longer active.
enum Failover {
  /// A node reports that it is sealed before it responds to the `seal` request. If that response
  /// were cut, the client's retry would seal the successor.
  static let responseTime = Duration.seconds(5)

  /// Nil unless the node is known not to be active. A missing registration or an overdue probe
  /// proves nothing.
  ///
  /// - Parameter state: nil if discovery no longer lists the node.
  static func grace(for state: NodeState?, hasSuccessor: Bool) -> Duration? {
    switch state {
    case .refusing, .unreachable:
      return .zero
    case .standby, .performanceStandby, .standbyWithoutActive, .disasterRecoverySecondary, .sealed,
      .uninitialized, .removed:
      return responseTime
    // A critical check in Consul does not mean that the node is down: a sealed node has one too.
    case .active, .critical, .unexpected, .untrusted, .unauthorized, .rateLimited, .unknown, nil:
      return hasSuccessor ? responseTime : nil
    }
  }
}
