@testable import Discovery
import Redirect

/// A Vault node: its real state, and how Consul lists it.
struct ClusterNode {
  enum State: Int {
    case active = 200
    case standby = 429
    case performanceStandby = 473
    case sealed = 503
    case stray = 474
  }

  /// How the node answers.
  enum Reach {
    case well, refusing, hung, untrusted
    /// Another program runs there. It answers 200 with this body.
    case impostor(String)
    /// The node answers with another state each time, but never as active, as if several nodes
    /// shared an address.
    case wavering
  }

  let name: String
  let isAllowed: Bool
  /// The node's current IP address.
  var address: String
  var state = State.standby
  var reach = Reach.well
  var answers = 0
  /// The round-trip time in milliseconds.
  var latency: Int64 = 2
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

  /// The node answers, and reports itself as active.
  var affirms: Bool {
    if case .well = reach { state == .active } else { false }
  }

  /// The answer to `/v1/sys/health` or `/v1/sys/leader`; nil if the node does not answer.
  mutating func answer(_ path: String) -> Result<OutboundResponse, OutboundFailure>? {
    answers += 1
    let state = if case .wavering = reach { Self.waverings[answers % 3] } else { state }
    return switch reach {
    case .refusing: .failure(OutboundFailure(kind: .refused, reason: "refused"))
    case .untrusted: .failure(OutboundFailure(kind: .tls, reason: "self-signed"))
    case .hung: nil
    case .impostor(let body): .success(Self.answer(200, body))
    case .well where path.hasSuffix("leader"), .wavering where path.hasSuffix("leader"):
      .success(
        Self.answer(
          state == .sealed ? 503 : 200,
          #"{"ha_enabled":true,"is_self":\#(state == .active),"active_time":"\#(time)"}"#))
    case .well, .wavering:
      .success(
        Self.answer(
          state.rawValue,
          #"{"initialized":true,"sealed":\#(state == .sealed),"standby":\#(state != .active)}"#))
    }
  }

  private static let waverings = [State.standby, .sealed, .performanceStandby]

  private var time: String {
    let (minute, second) = (activeSince / 60 % 60, activeSince % 60)
    return "2026-11-21T\(10 + activeSince / 3600 % 10):\(minute < 10 ? "0" : "")\(minute):"
      + "\(second < 10 ? "0" : "")\(second)Z"
  }

  static func answer(_ status: Int, _ body: String) -> OutboundResponse {
    var answer = OutboundResponse(status: status)
    answer.body = Array(body.utf8)
    return answer
  }

  /// The node's entry in Consul's answer, as JSON.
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
