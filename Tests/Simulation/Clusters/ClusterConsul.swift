@testable import Discovery

/// Consul, as the redirector sees it through its agents.
struct ClusterConsul {
  enum Agent {
    case healthy, down, hung
  }

  var agents = [Agent.healthy, .healthy]
  var hasLeader = true
  /// Which nodes Consul hides because of the token's permissions.
  var hidden: Hidden = .nothing
  var index = 100_000
  var latency: Int64 = 2
  /// Consul is rebuilding its catalog, which is empty until `show`.
  var isRebuilding = false

  enum Hidden: Equatable {
    case nothing, everything, node(Int)
  }

  /// What a response contains, to check what the redirector makes of it.
  struct Listing {
    var nodes: [ClusterNode]
    /// Some nodes may be missing.
    var isPartial: Bool
    /// The server that responded knew no leader.
    var isStale: Bool
  }

  enum Reply {
    case now(Result<OutboundResponse, OutboundFailure>, Listing?)
    case never
    /// A blocking query: Consul responds when something changes, or at this time in milliseconds.
    case later(Int64)
  }

  mutating func apply(_ event: ClusterEvent, nodeCount: Int) {
    let agent = Int(event.a) % agents.count
    switch event.kind {
    case .agentDown: agents[agent] = .down
    case .agentHung: agents[agent] = .hung
    case .agentUp: agents = [.healthy, .healthy]
    case .loseLeader: hasLeader = false
    case .findLeader: hasLeader = true
    case .hide: hidden = event.b & 1 == 0 ? .everything : .node(Int(event.a) % nodeCount)
    case .show:
      hidden = .nothing
      if isRebuilding { index += 1 }
      isRebuilding = false
    case .rebuild:
      isRebuilding = true
      index = max(1, index / 2)
    default: break
    }
  }

  func respond(
    to request: OutboundRequest, _ nodes: [ClusterNode], expiresAt: Int64, now: Int64
  ) -> Reply {
    switch agents[request.host == "10.1.0.1" ? 0 : 1] {
    case .down: return .now(.failure(OutboundFailure(kind: .refused, reason: "refused")), nil)
    case .hung: return .never
    case .healthy: break
    }
    let isStale = request.path.contains("?stale")
    if !isStale, !hasLeader {
      return .now(.success(ClusterNode.response(500, "No cluster leader")), nil)
    }
    if let known = Self.number("index=", in: request.path), known >= index,
      let wait = Self.number("wait=", in: request.path)
    {
      // When its own wait time is over, Consul repeats its last response.
      let end = expiresAt - Int64(request.timeout.wholeMilliseconds) + Int64(wait)
      if now < end { return .later(end) }
    }
    var seen = nodes.filter { $0.isRegistered && !isRebuilding }
    var response = OutboundResponse(status: 200)
    switch hidden {
    case .nothing: break
    case .everything: seen = []
    case .node(let index): seen.removeAll { $0.name == nodes[index].name }
    }
    if hidden != .nothing { response.fields["x-consul-results-filtered-by-acls"] = "true" }
    response.fields["x-consul-index"] = "\(index)"
    response.fields["x-consul-knownleader"] = hasLeader ? "true" : "false"
    response.fields["x-consul-lastcontact"] = "0"
    response.body = Array("[\(seen.map(\.entry).joined(separator: ","))]".utf8)
    return .now(
      .success(response),
      Listing(nodes: seen, isPartial: hidden != .nothing || isRebuilding, isStale: !hasLeader))
  }

  private static func number(_ name: String, in path: String) -> Int? {
    guard let start = path.range(of: name) else { return nil }
    return Int(path[start...].prefix { $0.isNumber })
  }
}

extension String {
  /// The index after the first `text`. The standard library has no search for strings.
  fileprivate func range(of text: String) -> Index? {
    var start = startIndex
    while start < endIndex {
      if self[start...].hasPrefix(text) { return index(start, offsetBy: text.count) }
      start = index(after: start)
    }
    return nil
  }
}
