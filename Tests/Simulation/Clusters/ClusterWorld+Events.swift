@testable import Discovery
import Redirect

extension ClusterWorld {
  private func updateEntry(_ index: Int, _ body: (inout ClusterNode) -> Void) {
    body(&nodes[index])
    consul.index += 1
    nodes[index].modifyIndex = consul.index
    wakeQueries()
  }

  private func reload() {
    openRequests = []
    idleConnections = [:]
    machine.reload(now: moment)
    records.reloaded(in: self)
  }

  /// Ends all outages and elections. Nodes that have died or are sealed stay so.
  func stabilize() {
    names.state = .healthy
    consul = ClusterConsul(index: consul.index)
    for index in nodes.indices { nodes[index].recover() }
    for node in nodes { finishElection(amongPeersOf: node) }
    for index in nodes.indices { updateEntry(index) { $0.renewRegistration() } }
  }

  private func finishElection(amongPeersOf node: ClusterNode) {
    let members = nodes.indices.filter { nodes[$0].isPeer(of: node) && nodes[$0].isServing }
    guard let leader = members.max(by: { nodes[$0].activeSince < nodes[$1].activeSince }) else {
      return
    }
    for index in members {
      nodes[index].state = index == leader ? .active : .standby
      nodes[index].leader = nodes[leader].name
    }
  }

  func apply(_ event: ClusterEvent) throws {
    let index = Int(event.a) % nodes.count
    switch event.kind {
    case .advance: break
    case .elect, .split: elect(index, event)
    case .lose: loseLeadership(index, event)
    case .seal: nodes[index].state = event.b & 1 == 0 ? .sealed : .performanceStandby
    case .reinitialize: if event.kind.matters(with: settings) { reinitialize(index) }
    case .startClone: if event.kind.matters(with: settings) { startClone(event) }
    case .renumber, .replace: if event.kind.matters(with: settings) { renumber(index, event) }
    case .rateLimit, .rejectCertificate, .die, .hang, .revive, .isolate, .jitter, .breakTLS,
      .impersonate, .slow:
      changeReachability(index, event)
    case .losePeers: losePeers(of: index, event)
    case .regainPeers: regainPeers(of: index)
    case .endConnection: endConnection(to: index)
    case .syncTags, .deregister, .register, .failSerf, .failCheck, .passChecks, .maintain,
      .unmaintain:
      changeRegistration(index, event)
    case .restart: try restart()
    case .reload: reload()
    case .move: moveRedirector(event)
    case .failNames, .fewNames, .findNames: names.apply(event)
    default:
      consul.apply(event, nodeCount: nodes.count)
      wakeQueries()
    }
  }

  // MARK: Leadership

  private func elect(_ index: Int, _ event: ClusterEvent) {
    let peers = nodes.indices.filter { nodes[$0].isPeer(of: nodes[index]) }
    for other in peers { nodes[other].leader = nodes[index].name }
    // In a split, the old active node does not know yet that there is a new one.
    if event.kind == .elect {
      for other in peers where nodes[other].state == .active {
        nodes[other].state = .standby
      }
    }
    if nodes[index].state != .active {
      electionCount += 1
      nodes[index].state = .active
      nodes[index].activeSince = electionCount * 10
    }
    // Vault updates its tags in Consul at once, or up to a minute later (`syncTags`).
    if event.b & 1 == 0 {
      for other in nodes.indices {
        updateEntry(other) { $0.tag = $0.state == .active ? "active" : "standby" }
      }
    }
  }

  private func loseLeadership(_ index: Int, _ event: ClusterEvent) {
    // The other nodes still name it until the next election.
    nodes[index].state = event.b & 1 == 0 ? .standby : .standbyWithoutActive
    nodes[index].leader = nil
  }

  private func reinitialize(_ index: Int) {
    // The node joins the other cluster, and leads it if no other node does.
    let isFirst = nodes[index].clusterID == ClusterNode.firstCluster
    let id = isFirst ? ClusterNode.secondCluster : ClusterNode.firstCluster
    let leader = nodes.first { $0.clusterID == id && !$0.isClone && $0.state == .active }?.name
    electionCount += 1
    nodes[index].isClone = false
    nodes[index].clusterID = id
    nodes[index].leader = leader
    nodes[index].state = leader == nil ? .active : .standby
    nodes[index].activeSince = electionCount * 10
    records.restartDeadlines()
  }

  /// A clone of the first cluster starts, and elects. With an odd `b` its election is still to come,
  /// and its nodes name the source's leader, as their snapshot does. If it runs, it only elects.
  private func startClone(_ event: ClusterEvent) {
    let isRunning = nodes.count > settings.nodeCount
    if !isRunning {
      let leader = nodes.first { $0.clusterID == ClusterNode.firstCluster && $0.state == .active }
      for name in settings.cloneNames {
        let index = nodes.count
        var node = ClusterNode(name: name, isAllowed: true, address: Self.address(index, true, 0))
        node.isClone = true
        node.leader = leader?.name
        node.leaderAlias = nodes[0].leaderAlias
        nodes.append(node)
        owners[node.address] = index
        hostNames[node.address] = name
        updateEntry(index) { $0.renewRegistration() }
      }
    }
    guard isRunning || event.b & 1 == 0 else { return }
    let leader = settings.nodeCount + Int(event.a) % settings.cloneNames.count
    elect(leader, ClusterEvent(.elect, node: 0, event.b >> 1))
  }

  // MARK: The network

  private func changeReachability(_ index: Int, _ event: ClusterEvent) {
    switch event.kind {
    case .rateLimit: nodes[index].reach = .rateLimited(retryAfter: [0, 0, 1, 3][Int(event.b) % 4])
    case .rejectCertificate: nodes[index].reach = .rejectingCertificate
    case .die: nodes[index].reach = .refusing
    case .hang: nodes[index].reach = event.b & 1 == 0 ? .hung : .stalled
    case .revive:
      nodes[index].reach = .healthy
      nodes[index].latency = 2
      nodes[index].jitter = 0
    case .isolate:
      // The path is lost, or the storage stalls, or the storage stalls and the leader dies.
      let causes: [(leader: ClusterNode.Reach, others: ClusterNode.Reach)] = [
        (.hung, .hung), (.stalled, .stalled), (.hung, .stalled),
      ]
      let cause = causes[Int(event.b) % causes.count]
      for other in nodes.indices {
        nodes[other].reach = nodes[other].state == .active ? cause.leader : cause.others
      }
    case .jitter: nodes[index].jitter = 500
    case .breakTLS: nodes[index].reach = .untrusted
    case .impersonate where event.b % 4 == 3: nodes[index].reach = .flapping
    case .impersonate:
      nodes[index].reach = .impostor(
        ["<html>", "{}", #"{"initialized":true,"sealed":false,"standby":true}"#][Int(event.b) % 3])
    case .slow: nodes[index].latency = Int64(event.b) * 12
    default: preconditionFailure("not an event of the network")
    }
  }

  /// The redirector reaches only the node on its own host. The others keep their leader, or elect
  /// one. The bits of `b` say whether that node has noticed, and whether Consul is out of reach too.
  private func losePeers(of host: Int, _ event: ClusterEvent) {
    let others = nodes.indices.filter { $0 != host }
    let peers = others.filter { nodes[$0].isPeer(of: nodes[host]) && nodes[$0].isServing }
    if nodes[host].state == .active, peers.count > 1 {
      elect(peers[0], ClusterEvent(.split, node: 0, 1))
    }
    for other in others { nodes[other].reach = .hung }
    if event.b & 1 == 1, nodes[host].state != .sealed { loseLeadership(host, event) }
    if event.b & 2 == 2 { consul.agents = [.hung, .hung] }
  }

  private func regainPeers(of host: Int) {
    for index in nodes.indices {
      if case .hung = nodes[index].reach { nodes[index].reach = .healthy }
    }
    let leaders = nodes.filter { $0.isPeer(of: nodes[host]) && $0.state == .active }
    if let leader = leaders.max(by: { $0.activeSince < $1.activeSince }),
      leader.name != nodes[host].name, nodes[host].state != .sealed
    {
      nodes[host].state = .standby
      nodes[host].leader = leader.name
    }
    consul.agents = [.healthy, .healthy]
    wakeQueries()
  }

  private func endConnection(to index: Int) {
    let known = machine.inventory.prober?.nodes.compactMap(\.member.knownEndpoint) ?? []
    for endpoint in known where key(of: endpoint) == key(of: nodes[index]) {
      machine.connectionEnded(.probe(.health(endpoint)), now: moment)
    }
  }

  private func moveRedirector(_ event: ClusterEvent) {
    // The redirector's machine gets or loses the first node's name and addresses, older ones too,
    // which name servers may still return. Then it reloads, as `DiscoveryThread` does.
    let addresses = owners.filter { $0.value == 0 }.keys
    let names = addresses.compactMap { hostNames[$0] }
    machine.setLocalHosts(event.b & 1 == 0 ? [] : Set(addresses).union(names), now: moment)
    reload()
  }

  private func renumber(_ index: Int, _ event: ClusterEvent) {
    if isMoved, index == 0 { return }
    renumberings += 1
    if event.kind == .replace {
      // A new standby takes its place, and the old name no longer resolves.
      let old = nodes[index]
      nodes[index] = ClusterNode(
        name: "\(old.isAllowed ? "vault" : "evil")-\(index)-\(renumberings)",
        isAllowed: old.isAllowed, address: old.address)
      nodes[index].clusterID = old.clusterID
      nodes[index].leader = old.leader
    }
    // No node gets an address that another one had.
    nodes[index].address = Self.address(index, nodes[index].isAllowed, renumberings)
    owners[nodes[index].address] = index
    hostNames[nodes[index].address] = nodes[index].name
  }

  // MARK: Consul's catalog

  private func changeRegistration(_ index: Int, _ event: ClusterEvent) {
    switch event.kind {
    case .syncTags: updateEntry(index) { $0.tag = $0.state == .active ? "active" : "standby" }
    case .deregister: updateEntry(index) { $0.isRegistered = false }
    case .register: updateEntry(index) { $0.isRegistered = true }
    case .failSerf: updateEntry(index) { $0.serfFails = true }
    case .failCheck: updateEntry(index) { $0.checkFails = true }
    case .passChecks:
      updateEntry(index) {
        $0.serfFails = false
        $0.checkFails = false
      }
    case .maintain: updateEntry(index) { $0.isMaintained = true }
    case .unmaintain: updateEntry(index) { $0.isMaintained = false }
    default: preconditionFailure("not an event of the catalog")
    }
  }
}
