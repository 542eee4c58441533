import Redirect

/// A node's own state, read from its answer to `/v1/sys/health` (API documentation of Vault and
/// OpenBao).
enum HealthState: Equatable, Sendable {
  /// The most bytes of an answer that are read: 64 KiB.
  static let bodyBytesMax = 64 << 10

  case active
  case standby
  case disasterRecoverySecondary
  case performanceStandby
  /// A standby that has lost the active node.
  case strayedStandby
  case uninitialized
  case sealed
  /// No longer a member of the raft cluster.
  case removed
  /// The answer has this status, but does not come from Vault.
  case unexpected(Int)
  /// The node refused or reset the connection: Vault does not run there any more.
  case refusing(String)
  /// The handshake failed, or the certificate is not trusted.
  case untrusted(String)
  /// The node did not answer.
  case unreachable(String)
  /// The node could not be asked, for a reason on our side: its name cannot be looked up, or this
  /// machine has no memory left or cannot use a file of certificates.
  case unasked(String)
  /// Not asked yet.
  case unknown

  init(_ failure: OutboundFailure) {
    self =
      switch failure.kind {
      case .refused, .reset: .refusing(failure.reason)
      case .tls: .untrusted(failure.reason)
      case .unresolved, .local: .unasked(failure.reason)
      default: .unreachable(failure.reason)
      }
  }

  /// Reads the status, if the body is Vault's and agrees with it. The address may belong to a proxy
  /// or to another program by now, whose answer says nothing about Vault, whatever its status.
  init(_ answer: OutboundResponse) {
    let state: HealthState? =
      switch answer.status {
      case 200: .active
      case 429: .standby
      case 472: .disasterRecoverySecondary
      case 473: .performanceStandby
      case 474: .strayedStandby
      case 501: .uninitialized
      case 503: .sealed
      case 530: .removed
      default: nil
      }
    guard let state, let health = HealthAnswer(answer), state.agrees(with: health) else {
      self = .unexpected(answer.status)
      return
    }
    self = state
  }

  private func agrees(with health: HealthAnswer) -> Bool {
    switch self {
    case .active: health.initialized && !health.sealed && !health.standby
    case .standby, .strayedStandby: health.initialized && !health.sealed && health.standby
    case .disasterRecoverySecondary, .performanceStandby: health.initialized && !health.sealed
    case .uninitialized: !health.initialized
    case .sealed: health.initialized && health.sealed
    default: true
    }
  }

  /// The status of the answer; 0 for no answer.
  var status: Int {
    switch self {
    case .active: 200
    case .standby: 429
    case .disasterRecoverySecondary: 472
    case .performanceStandby: 473
    case .strayedStandby: 474
    case .uninitialized: 501
    case .sealed: 503
    case .removed: 530
    case .unexpected(let status): status
    case .refusing, .untrusted, .unreachable, .unasked, .unknown: 0
    }
  }

  /// Whether the answer comes from Vault itself.
  var isAnswer: Bool {
    switch self {
    case .unexpected, .refusing, .untrusted, .unreachable, .unasked, .unknown: false
    default: true
    }
  }

  /// For health, metrics and the log.
  var name: String { reported.rawValue }

  var reported: NodeState {
    switch self {
    case .active: .active
    case .standby: .standby
    case .disasterRecoverySecondary: .disasterRecoverySecondary
    case .performanceStandby: .performanceStandby
    case .strayedStandby: .standbyWithoutActive
    case .uninitialized: .uninitialized
    case .sealed: .sealed
    case .removed: .removed
    case .unexpected: .unexpected
    case .refusing: .refusing
    case .untrusted: .untrusted
    case .unreachable, .unasked: .unreachable
    case .unknown: .unknown
    }
  }

  /// The name, with details for an error.
  var text: String {
    switch self {
    case .unexpected(let status): "status \(status), which is not Vault's answer"
    case .refusing(let reason), .untrusted(let reason), .unreachable(let reason),
      .unasked(let reason):
      "\(name): \(reason)"
    default: name
    }
  }
}

/// The fields of `/v1/sys/health` that all versions of Vault and OpenBao have (their API
/// documentation).
struct HealthAnswer: Decodable {
  let initialized: Bool
  let sealed: Bool
  let standby: Bool

  /// Nil if the body is anything else.
  init?(_ answer: OutboundResponse) {
    // A body that cannot be decoded is not Vault's; how it is wrong does not matter.
    guard let health: HealthAnswer = try? decodeJSON(answer.body) else { return nil }
    self = health
  }
}

/// The answer to `/v1/sys/leader`.
struct LeaderAnswer: Decodable {
  private let is_self: Bool?
  private let active_time: String?

  /// When the answering node became active; nil if it is not active, or does not say.
  static func activeTime(_ answer: OutboundResponse) -> String? {
    guard answer.status == 200,
      // A body that cannot be decoded has no time; how it is wrong does not matter.
      let leader: LeaderAnswer = try? decodeJSON(answer.body), leader.is_self == true
    else { return nil }
    return leader.active_time
  }
}
