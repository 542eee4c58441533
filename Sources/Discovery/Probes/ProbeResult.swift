/// What the last probes of a node have found.
enum ProbeResult: Equatable, Sendable {
  case pending
  case active
  /// The node was active, and its next response is late, as happens while a node is being sealed.
  case overdue
  /// The node reports that it is not active, or refuses connections.
  case inactive(HealthState)
  case unexpected(HealthState)
  /// The last probes did not get the node's state. `misses` counts the failed probes that are
  /// blamed on the node, and not on this host.
  case failed(HealthState, misses: Int)

  /// - Parameter counts: whether a missing response counts against the node.
  init(_ state: HealthState, after old: ProbeResult, counts: Bool = true) {
    switch state {
    case .active: self = .active
    case .standby, .disasterRecoverySecondary, .performanceStandby, .standbyWithoutActive,
      .uninitialized, .sealed, .removed, .internalError, .refusing:
      self = .inactive(state)
    case .unexpected, .expectsTLS: self = .unexpected(state)
    case .rateLimited, .unauthorized: self = .failed(state, misses: 0)
    case .notSent: self = .failed(state, misses: old.misses)
    case .untrusted, .unreachable, .unknown:
      self = .failed(state, misses: old.misses + (counts ? 1 : 0))
    }
  }

  var isFailure: Bool { if case .failed = self { true } else { false } }

  var misses: Int { if case .failed(_, let misses) = self { misses } else { 0 } }

  var state: HealthState {
    switch self {
    case .pending: .unknown
    case .active, .overdue: .active
    case .inactive(let state), .unexpected(let state), .failed(let state, _): state
    }
  }
}
