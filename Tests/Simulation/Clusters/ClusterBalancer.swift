/// A TCP load balancer that passes each request to the next of the nodes that serve.
struct ClusterBalancer {
  static let name = "vault-balancer"
  static let address = "10.0.255.1"

  /// The indices of the nodes behind it; nil for all.
  var pool: [Int]?
  var hidesStandbys = false
  var requests = 0

  /// The indices of the nodes that pass its health check.
  func backends(_ nodes: [ClusterNode]) -> [Int] {
    let members = pool ?? Array(nodes.indices)
    return members.filter { hidesStandbys ? nodes[$0].reportsActive : nodes[$0].isServing }
  }

  /// The index of the node that gets the next request; nil if none serves.
  mutating func pick(_ nodes: [ClusterNode]) -> Int? {
    let backends = backends(nodes)
    requests += 1
    // Two requests each, so that a probe and the request after it do not always split the nodes
    // between them.
    return backends.isEmpty ? nil : backends[requests / 2 % backends.count]
  }
}
