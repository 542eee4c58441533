@testable import Discovery
import Redirect

/// A Vault node: its real state, and how Consul lists it.
struct ClusterNode {
  static let firstCluster = "first"
  static let secondCluster = "second"

  enum State: Int {
    case active = 200
    case standby = 429
    case performanceStandby = 473
    case sealed = 503
    case standbyWithoutActive = 474
  }

  /// How the node responds.
  enum Reach {
    case healthy, refusing, hung, untrusted
    /// The node completes TLS handshakes, and then hangs, as while it waits for its storage.
    case stalled
    /// Another program runs there. It responds 200 with this body.
    case impostor(String)
    /// The node responds with another state each time, but never as active, as if several nodes
    /// shared an address.
    case flapping
    /// A quota refuses all requests, with this `Retry-After` in seconds unless it is 0.
    case rateLimited(retryAfter: Int)
    case rejectingCertificate
  }

  var name: String
  let isAllowed: Bool
  /// The node's current IP address.
  var address: String
  var state = State.standby
  var clusterID = Self.firstCluster
  /// It was restored from a snapshot of the first cluster, and elects only with other such nodes.
  var isClone = false
  /// The name of the node that it takes for the leader while it is a standby. That node may be dead.
  var leader: String?
  /// The host in every `api_addr`, if that is not each node's own.
  var leaderAlias: String?
  var reach = Reach.healthy
  var requests = 0
  /// The round-trip time in milliseconds.
  var latency: Int64 = 2
  /// Each response takes up to this many milliseconds more.
  var jitter: Int64 = 0
  /// When it became active, in seconds after 2026-11-21T10:00:00Z.
  var activeSince = 0

  // How Consul lists the node.
  var isRegistered = true
  var tag = "standby"
  var isForeign = false
  var serfFails = false
  var checkFails = false
  var isMaintained = false
  var modifyIndex = 1

  init(name: String, isAllowed: Bool, address: String) {
    self.name = name
    self.isAllowed = isAllowed
    self.address = address
  }

  /// The node responds, and is unsealed.
  var isServing: Bool {
    if case .healthy = reach { state != .sealed } else { false }
  }

  /// The node responds, and reports itself as active.
  var reportsActive: Bool { isServing && state == .active }

  /// Maintenance is a critical check too.
  var hasCriticalCheck: Bool { serfFails || checkFails || isMaintained }

  /// The node that it takes for the leader, which may be itself.
  var knownLeader: String? { state == .active ? name : leader }

  /// The host in its `leader_address`.
  var namedLeader: String? { knownLeader.map { leaderAlias ?? $0 } }

  /// The two nodes take part in the same elections.
  func isPeer(of other: ClusterNode) -> Bool {
    clusterID == other.clusterID && isClone == other.isClone
  }

  /// Responds normally again, unless it has died.
  mutating func recover() {
    latency = 2
    jitter = 0
    if case .refusing = reach { return }
    reach = .healthy
  }

  /// Has Consul list its real state.
  mutating func renewRegistration() {
    isRegistered = true
    isMaintained = false
    serfFails = false
    checkFails = !isServing
    tag = reportsActive ? "active" : "standby"
  }

  /// The response to `/v1/sys/health` or `/v1/sys/leader`; nil if the node does not respond.
  mutating func respond(to path: String) -> Result<OutboundResponse, OutboundFailure>? {
    requests += 1
    let state = if case .flapping = reach { Self.waverings[requests % 3] } else { state }
    return switch reach {
    case .refusing: .failure(OutboundFailure(kind: .refused, reason: "refused"))
    case .untrusted: .failure(OutboundFailure(kind: .tls, reason: "self-signed"))
    case .hung, .stalled: nil
    case .rejectingCertificate:
      .failure(OutboundFailure(kind: .clientCertificate, reason: "certificate required"))
    case .rateLimited(let seconds):
      .success(
        OutboundResponse(
          status: 429, fields: seconds == 0 ? [:] : ["retry-after": "\(seconds)"],
          body: Array(#"{"errors":["rate limit quota exceeded"]}"#.utf8)))
    case .impostor(let body): .success(Self.response(200, body))
    case .healthy where path.hasSuffix("leader"), .flapping where path.hasSuffix("leader"):
      .success(
        Self.response(
          state == .sealed ? 503 : 200,
          #"{"ha_enabled":true,"is_self":\#(state == .active),"active_time":"\#(time)","#
            + #""leader_address":"\#(namedLeader.map { "https://\($0):8200" } ?? "")","#
            + #""leader_cluster_address":"\#(knownLeader.map(Self.clusterAddress) ?? "")"}"#))
    case .healthy, .flapping:
      .success(
        Self.response(
          state.rawValue,
          #"{"initialized":true,"sealed":\#(state == .sealed),"#
            + (state == .sealed ? "" : #""cluster_id":"\#(clusterID)","#)
            + #""standby":\#(state != .active)}"#))
    }
  }

  static func clusterAddress(of name: String) -> String { "https://\(name):8201" }

  private static let waverings = [State.standby, .sealed, .performanceStandby]

  private var time: String {
    let minute = activeSince / 60 % 60
    let second = activeSince % 60
    return "2026-11-21T\(10 + activeSince / 3600 % 10):\(minute < 10 ? "0" : "")\(minute):"
      + "\(second < 10 ? "0" : "")\(second)Z"
  }

  static func response(_ status: Int, _ body: String) -> OutboundResponse {
    var response = OutboundResponse(status: status)
    response.body = Array(body.utf8)
    return response
  }

  /// The node's entry in Consul's response, as JSON.
  var entry: String {
    var checks: [String] = []
    func check(_ id: String, _ fails: Bool) {
      checks.append(
        #"{"CheckID":"\#(id)","Status":"\#(fails ? "critical" : "passing")","ServiceID":""}"#)
    }
    check("serfHealth", serfFails)
    check("vault:\(name):8200:vault-sealed-check", checkFails)
    if isMaintained { check("_node_maintenance", true) }
    let tags = [tag, isForeign ? "other" : "mine"].map { "\"\($0)\"" }.joined(separator: ",")
    return #"{"Node":{"Node":"\#(name)","Address":"10.0.0.1"},"#
      + #""Service":{"ID":"vault:\#(name)","Address":"","Port":8200,"Tags":[\#(tags)],"#
      + #""ModifyIndex":\#(modifyIndex)},"Checks":[\#(checks.joined(separator: ","))]}"#
  }
}
