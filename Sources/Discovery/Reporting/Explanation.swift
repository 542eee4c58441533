import Redirect

/// Puts a decision into words, for the health response, the log and `--print-target`.
struct Explanation {
  let decision: Decision
  let views: [NodeView]
  let health: SourceHealth
  let source: DiscoveryStatus.Source

  var reasonForNoTarget: String {
    if health.state != .current, let error = health.error { return error }
    var causes: [String] = []
    if let cause = health.error ?? decision.list?.hint { causes.append(cause) }
    if !views.isEmpty { causes.append(NodeView.summary(views)) }
    return causes.isEmpty ? "no response from \(source.peer)" : causes.joined(separator: "; ")
  }

  /// The `last_error` of the health response: the member source's error, or why a node cannot be
  /// used. Nil if there is neither.
  var lastError: String? {
    if let error = health.error { return error }
    if let target = decision.target?.node {
      let node = decision.selection.nodes.first { $0.node == target }
      guard let state = node?.state, state.isProbeRejected else { return nil }
      return "\(target.name) is \(state.text)"
    }
    if let hint = decision.list?.hint { return hint }
    let rejections = views.filter { $0.node != nil }.compactMap(\.rejection)
    return rejections.filter { !$0.reason.isRoutine }.map { "no node can be used: \($0.text)" }
      .min()
  }
}

extension DiscoveryStatus.Source {
  var peer: String { self == .consul ? "consul" : "vault" }
}
