import FoundationEssentials

/// What the last probes of a node have found.
enum ProbeResult: Equatable, Sendable {
  case pending
  case active(ActiveTime)
  /// The node was active, and its next response is late. A node that is being sealed does not
  /// respond until it is sealed.
  case overdue(ActiveTime)
  /// The node reports that it is not active, or refuses connections.
  case inactive(HealthState)
  case unexpected(HealthState)
  /// The last probes have not told its state. `misses` of them count against the node: the fault
  /// was not on our side.
  case failed(HealthState, misses: Int)

  /// `active_time` of `/v1/sys/leader`, which is requested when several nodes report themselves
  /// active. The last value stays valid while it is requested again.
  struct ActiveTime: Equatable, Sendable {
    enum Request { case idle, due, open }

    var request = Request.idle
    var hasResponse = false
    /// Nil before the response, and if it has no time.
    var since: Date?

    /// The first response is still to come.
    var isAwaited: Bool { !hasResponse && request != .idle }

    /// Makes a cancelled request due again.
    mutating func retry() {
      if request == .open { request = .due }
    }
  }

  /// - Parameter counts: whether a missing response counts against the node.
  init(_ state: HealthState, after old: ProbeResult, counts: Bool = true) {
    switch state {
    case .active:
      self = .active(old.activeTime ?? ActiveTime())
    case .standby, .disasterRecoverySecondary, .performanceStandby, .standbyWithoutActive,
      .uninitialized, .sealed, .removed, .refusing:
      self = .inactive(state)
    case .unexpected: self = .unexpected(state)
    case .rateLimited, .unauthorized: self = .failed(state, misses: 0)
    case .notSent: self = .failed(state, misses: old.misses)
    case .untrusted, .unreachable, .unknown:
      self = .failed(state, misses: old.misses + (counts ? 1 : 0))
    }
  }

  var misses: Int { if case .failed(_, let misses) = self { misses } else { 0 } }

  /// Nil if the node is not active; setting it has no effect then.
  var activeTime: ActiveTime? {
    get {
      switch self {
      case .active(let time), .overdue(let time): time
      default: nil
      }
    }
    set {
      switch (self, newValue) {
      case (.active, let time?): self = .active(time)
      case (.overdue, let time?): self = .overdue(time)
      default: break
      }
    }
  }

  /// The node reports itself active, and its next response is not late.
  var isActive: Bool { if case .active = self { true } else { false } }

  var state: HealthState {
    switch self {
    case .pending: .unknown
    case .active, .overdue: .active
    case .inactive(let state), .unexpected(let state), .failed(let state, _): state
    }
  }
}
