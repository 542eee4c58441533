import FoundationEssentials
import Redirect
import Sys

/// What a probe of `/v1/sys/health` has found (API documentation of Vault and OpenBao).
enum HealthState: Equatable, Sendable {
  case active
  case standby
  case disasterRecoverySecondary
  case performanceStandby
  case standbyWithoutActive
  case uninitialized
  case sealed
  /// No longer a member of the raft cluster.
  case removed
  /// Vault's own 500, with its text. It usually means lost storage. The node counts as not active,
  /// since a leader that has lost its storage has lost its lock too.
  case internalError(String)
  /// The response is not a Vault health response; with its status and the likely cause.
  case unexpected(Int, String)
  /// The port has refused plain HTTP.
  case expectsTLS
  /// A rate-limit quota has refused the probe; with Vault's text.
  case rateLimited(String)
  /// The node requires a client certificate, or rejects ours.
  case unauthorized(String)
  /// The connection was refused or reset: Vault does not run there.
  case refusing(String)
  /// The handshake failed, or the certificate is not trusted.
  case untrusted(String, OutboundFailure.TLSFault?)
  case unreachable(String, DiscoveryFault?)
  /// The fault is on our side: DNS, memory, or an unusable certificate file.
  case notSent(String, DiscoveryFault?)
  /// Not probed yet.
  case unknown

  /// The status code of each state that Vault reports.
  fileprivate static let statuses: [(status: Int, state: HealthState)] = [
    (200, .active), (429, .standby), (472, .disasterRecoverySecondary), (473, .performanceStandby),
    (474, .standbyWithoutActive), (501, .uninitialized), (503, .sealed), (530, .removed),
  ]

  static let servingStatuses = statuses.filter(\.state.isServing).map(\.status)

  /// The HTTP status; 0 if there was no response.
  var status: Int {
    switch self {
    case .unexpected(let status, _): status
    case .expectsTLS: 400
    case .internalError: 500
    case .rateLimited: 429
    default: Self.statuses.first { $0.state == self }?.status ?? 0
    }
  }

  var hasResponse: Bool { status != 0 }

  /// Whether Vault has reported this state itself.
  var isReported: Bool {
    switch self {
    case .active, .standby, .disasterRecoverySecondary, .performanceStandby, .standbyWithoutActive,
      .uninitialized, .sealed, .removed, .internalError:
      true
    case .unexpected, .expectsTLS, .rateLimited, .unauthorized, .refusing, .untrusted, .unreachable,
      .notSent,
      .unknown:
      false
    }
  }

  var isVaultRunning: Bool { isReported || isProbeRejected }

  /// Whether the node is unsealed, and active or able to take over.
  var isServing: Bool {
    self == .active || self == .standby || self == .performanceStandby
      || self == .standbyWithoutActive
  }

  /// Whether the node is up, but has rejected the probe. That says nothing about its role.
  var isProbeRejected: Bool { reported == .rateLimited || reported == .unauthorized }

  /// The state as the health response, the metrics and the log show it.
  var reported: NodeState {
    switch self {
    case .active: .active
    case .standby: .standby
    case .disasterRecoverySecondary: .disasterRecoverySecondary
    case .performanceStandby: .performanceStandby
    case .standbyWithoutActive: .standbyWithoutActive
    case .uninitialized: .uninitialized
    case .sealed: .sealed
    case .removed: .removed
    case .unexpected, .expectsTLS, .internalError: .unexpected
    case .rateLimited: .rateLimited
    case .unauthorized: .unauthorized
    case .refusing: .refusing
    case .untrusted: .untrusted
    case .unreachable, .notSent: .unreachable
    case .unknown: .unknown
    }
  }

  var fault: DiscoveryFault? {
    switch self {
    case .expectsTLS: .expectsTLS
    case .untrusted(_, .wrongName): .nameNotInCertificate
    case .untrusted(_, .expired): .expiredCertificate
    case .unreachable(_, let fault), .notSent(_, let fault): fault
    default: nil
    }
  }

  /// The state's name, with the details of an error.
  var text: String {
    switch self {
    case .unexpected(let status, let cause): "status \(status): \(cause)"
    case .expectsTLS: "status 400: the port expects TLS; use https://"
    case .internalError(""): "status 500: it has probably lost its storage"
    case .internalError(let text): "status 500: it has probably lost its storage (\(text))"
    case .rateLimited(let reason), .unauthorized(let reason), .refusing(let reason),
      .untrusted(let reason, _), .unreachable(let reason, _), .notSent(let reason, _):
      "\(reported.rawValue): \(reason)"
    default: reported.rawValue
    }
  }
}

struct HealthReport: Equatable, Sendable {
  let state: HealthState
  /// The node's `cluster_id`; nil unless the node is serving and reports an ID.
  private(set) var clusterID: String?
  /// How long a rate-limited node wants to be left alone.
  private(set) var retryAfter: Duration?
  /// If the probe timed out: how far its TLS handshake got. Otherwise `.missing`.
  private(set) var handshake = OutboundFailure.Handshake.missing

  /// The fields that all versions of Vault and OpenBao have.
  private struct Body: Decodable {
    let initialized: Bool
    let sealed: Bool
    let standby: Bool
    let cluster_id: String?

    func agrees(with state: HealthState) -> Bool {
      switch state {
      case .active: initialized && !sealed && !standby
      case .standby, .standbyWithoutActive: initialized && !sealed && standby
      case .disasterRecoverySecondary, .performanceStandby: initialized && !sealed
      case .uninitialized: !initialized
      case .sealed: initialized && sealed
      default: true
      }
    }
  }

  /// Classifies a probe's result. The HTTP status counts only if the body is Vault's and agrees
  /// with that status, since the address may belong to a proxy or another program by now.
  init(_ result: OutboundResult) {
    switch result {
    case .failure(let failure):
      handshake = failure.handshake
      state =
        switch failure.kind {
        case .refused, .reset: .refusing(failure.reason)
        case .tls: .untrusted(failure.reason, failure.tlsFault)
        case .clientCertificate: .unauthorized(failure.reason)
        case .unresolved: .notSent(failure.reason, .unresolvedName)
        case .local: .notSent(failure.reason, failure.lacksCABundle ? .noCABundle : nil)
        case .timedOut: .unreachable(failure.reason, .probeTimedOut)
        default: .unreachable(failure.reason, nil)
        }
    case .success(let response):
      if let known = HealthState.statuses.first(where: { $0.status == response.status })?.state,
        let body: Body = try? decodeJSON(response.body), body.agrees(with: known)
      {
        state = known
        if known.isServing, let id = body.cluster_id, !id.isEmpty {
          clusterID = sanitized(id.clipped(to: 64)).lowercased()
        }
      } else if let text = response.rateLimitText {
        state = .rateLimited(text)
        retryAfter = response.retryAfter
      } else if response.status == 500, let text = response.errorText {
        state = .internalError(text)
      } else if response.status == 400, response.body.prefix(256).contains("HTTPS".utf8) {
        // Go's and nginx's responses to plain HTTP on a TLS port.
        state = .expectsTLS
      } else {
        state = .unexpected(response.status, Self.likelyCause(of: response))
      }
    }
  }

  private static func likelyCause(of response: OutboundResponse) -> String {
    switch response.status {
    case 300..<400, 508: "not a Vault node, but a redirector or a load balancer in front of one"
    default: response.errorText ?? "not Vault's response"
    }
  }
}

extension OutboundResponse {
  /// The error of a rate-limit quota, with the remedy; nil for any other response.
  var rateLimitText: String? {
    guard status == 429, let errorText else { return nil }
    return errorText
      + "; extend rate_limit_exempt_paths with the command of \"Rate-limit quotas\" in prepare.md"
  }

  /// Vault's own explanation of an error; nil if the body is not Vault's.
  var errorText: String? {
    struct Body: Decodable { let errors: [String] }
    guard let body: Body = try? decodeJSON(body) else { return nil }
    return sanitized(body.errors.joined(separator: "; ").clipped(to: 160))
  }

  /// `Retry-After` in seconds (RFC 9110 §10.2.3).
  var retryAfter: Duration? { fields["retry-after"].flatMap { UInt32($0) }.map { .seconds($0) } }
}

/// The response to `/v1/sys/leader`. OpenBao omits empty values.
struct LeaderReport: Decodable, Equatable {
  let ha_enabled: Bool?
  let is_self: Bool?
  let leader_address: String?
  let leader_cluster_address: String?
  private let active_time: String?

  init?(_ result: OutboundResult) {
    guard case .success(let response) = result, response.status == 200,
      let report: LeaderReport = try? decodeJSON(response.body)
    else { return nil }
    self = report
  }

  /// When the responding node became active; nil if it is not active, or does not say. An invalid
  /// time counts as the distant past.
  var activeSince: Date? {
    guard is_self == true, let text = active_time?.clipped(to: 64) else { return nil }
    return (try? Date.ISO8601FormatStyle().parse(text)) ?? .distantPast
  }
}
