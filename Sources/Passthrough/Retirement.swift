import Redirect
import Sys

/// Why a relay should end although neither side has closed it, and when it does.
enum Retirement: Equatable {
  case stop
  /// The node is a standby, which still responds to the request in flight.
  case standby(since: MonotonicTime)
  /// The node is sealed or down, or no request awaits its response.
  case immediate

  /// How long a stop waits for a quiet connection, and a failover for a standby's response.
  static let grace = Duration.seconds(1)
  /// A response is often several writes.
  static let responseGap = Duration.milliseconds(20)

  /// Nil unless the node is known not to be active. A missing registration or an overdue probe
  /// proves nothing.
  ///
  /// - Parameter state: nil if discovery no longer lists the node.
  init?(_ state: NodeState?, hasSuccessor: Bool, _ conversation: Conversation, now: MonotonicTime) {
    var isUp = true
    switch state {
    case .standby, .performanceStandby, .standbyWithoutActive, .disasterRecoverySecondary: break
    case .sealed, .uninitialized, .removed, .refusing, .unreachable: isUp = false
    case .active, .critical, .unexpected, .untrusted, .unauthorized, .rateLimited, .unknown, nil:
      guard hasSuccessor else { return nil }
      isUp = state != .critical
    }
    self = isUp && conversation.lastSender == .client ? .standby(since: now) : .immediate
  }

  /// Nil while it has to wait for the node.
  ///
  /// - Parameter isBlocked: bytes wait for a slow reader.
  func closeTime(_ conversation: Conversation, isBlocked: Bool) -> MonotonicTime? {
    let quietSince =
      conversation.lastSender == .node && !isBlocked ? conversation.lastTraffic : nil
    return switch self {
    case .stop: quietSince.map { $0 + Self.grace }
    case .standby(let since):
      min(since + Self.grace, quietSince.map { $0 + Self.responseGap } ?? since + Self.grace)
    case .immediate: .zero
    }
  }
}
