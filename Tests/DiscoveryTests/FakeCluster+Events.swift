@testable import Discovery

extension FakeCluster {
  /// Starts these hosts, or has them follow this leader, which is later than every earlier one.
  func elect(
    _ leader: String?, among hosts: [String], sharedAddress: String? = nil,
    notifiesConsul: Bool = true
  ) {
    let latest = nodes.values.compactMap(\.activeSince).max() ?? 9
    for host in hosts {
      var node: Node = host == leader ? .active(host) : .standby(of: leader)
      node.sharedAddress = sharedAddress
      if host == leader { node.activeSince = nodes[host]?.activeSince ?? latest + 1 }
      nodes[host] = node
    }
    if notifiesConsul { registered += hosts.filter { !registered.contains($0) } }
  }

  func stop(_ hosts: [String]) {
    for host in hosts { nodes[host] = nil }
    registered.removeAll(where: hosts.contains)
  }

  /// Requests to these hosts time out. All other hosts respond at once.
  func lose(_ hosts: [String]) {
    for host in hosts { nodes[host] = .unreachable }
    delay = { [unowned self] in nodes[$0.host]?.status == 0 ? $0.timeout : .zero }
  }
}
