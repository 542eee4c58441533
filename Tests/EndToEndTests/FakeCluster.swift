import Synchronization
import Sys
import TestSupport

/// Two Vault nodes over TLS, and a Consul agent that lists them. Node 0 leads at first.
///
/// Except to a probe, a node echoes the request's body, and gives its number in `x-node`.
final class FakeCluster {
  /// A request for this path gets its response only after `finishSlowRequest`.
  static let slowPath = "/v1/database/creds/slow"

  let consul: HTTPServer
  private let nodes: [HTTPServer]
  private let model: ClusterModel

  init(identity: Identity) throws {
    let model = ClusterModel()
    self.model = model
    nodes = try (0..<2).map { node in
      try HTTPServer(.tlsServer(identity)) { try model.vaultResponse(to: $0, node: node) }
    }
    consul = try HTTPServer(.plain) { try model.consulResponse(to: $0) }
    let addresses = nodes.map(\.address)
    model.state.withLock { $0.addresses = addresses }
  }

  func address(ofNode node: Int) -> SocketAddress { nodes[node].address }

  func url(ofNode node: Int) -> String { "https://\(nodes[node].address)" }

  /// With nil, both nodes are standbys, as during an election.
  func setLeader(_ node: Int?) {
    model.state.withLock { state in
      state.leader = node
      state.consulIndex += 1
    }
  }

  func waitForSlowRequest() throws {
    try waitUntil("the slow request") { model.state.withLock { $0.hasSlowRequest } }
  }

  func finishSlowRequest() { model.state.withLock { $0.delaysSlowRequest = false } }

  func stop() {
    // These two end the handlers that are blocked.
    finishSlowRequest()
    setLeader(nil)
    for server in nodes + [consul] { server.stop() }
  }
}

/// What the servers' threads share.
private final class ClusterModel: Sendable {
  struct State {
    var addresses: [SocketAddress] = []
    var leader: Int? = 0
    var consulIndex = 1
    var hasSlowRequest = false
    var delaysSlowRequest = true
  }

  let state = Mutex(State())

  func vaultResponse(to request: Message, node: Int) throws -> Message {
    let current = state.withLock { $0 }
    let isActive = current.leader == node
    switch String(request.target.prefix { $0 != "?" }) {
    case "/v1/sys/health":
      return .response(
        isActive ? 200 : 429,
        body: #"{"initialized":true,"sealed":false,"standby":\#(!isActive),"cluster_id":"one"}"#)
    case "/v1/sys/leader":
      let url = current.leader.map { "https://\(current.addresses[$0])" } ?? ""
      return .response(
        200, body: #"{"ha_enabled":true,"is_self":\#(isActive),"leader_address":"\#(url)"}"#)
    case FakeCluster.slowPath:
      state.withLock { $0.hasSlowRequest = true }
      try waitUntil("the test") { state.withLock { !$0.delaysSlowRequest } }
      fallthrough
    default:
      return .response(200, fields: ["x-node": "\(node)"], body: request.body)
    }
  }

  /// A query with the current index blocks until the next change.
  func consulResponse(to request: Message) throws -> Message {
    let parts = request.target.split { $0 == "?" || $0 == "&" }
    guard parts.first == "/v1/health/service/vault" else { return .response(404, body: "") }
    try waitUntil("a change") { state.withLock { !parts.contains("index=\($0.consulIndex)") } }
    let current = state.withLock { $0 }
    let entries = current.addresses.enumerated().map { node, address in
      """
      {"Node":{"Node":"vault-\(node)","Address":"\(address.host)"},
       "Service":{"ID":"vault:\(address)","Address":"\(address.host)","Port":\(address.port),
        "Tags":["\(current.leader == node ? "active" : "standby")"],
        "ModifyIndex":\(current.consulIndex)},
       "Checks":[{"CheckID":"serfHealth","Status":"passing"}]}
      """
    }
    return .response(
      200, fields: ["x-consul-index": "\(current.consulIndex)", "x-consul-knownleader": "true"],
      body: "[\(entries.joined(separator: ","))]")
  }
}
