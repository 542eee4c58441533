@testable import Discovery
import Redirect

extension ClusterWorld {
  private func change(_ body: (inout ClusterNode) -> Void, _ index: Int) {
    body(&nodes[index])
    consul.index += 1
    nodes[index].modifyIndex = consul.index
    wakeQueries()
  }

  private func reload() {
    flights = []
    machine.reload(now: moment)
    records.reloaded(in: self)
  }

  /// Ends all outages and elections. Nodes that have died or are sealed stay so.
  func stabilize() {
    names.state = .well
    consul = ClusterConsul(index: consul.index)
    for index in nodes.indices { nodes[index].recover() }
    finishElection(in: ClusterNode.firstCluster)
    finishElection(in: ClusterNode.secondCluster)
    for index in nodes.indices { change({ $0.renewRegistration() }, index) }
  }

  private func finishElection(in cluster: String) {
    let members = nodes.indices.filter { nodes[$0].clusterID == cluster && nodes[$0].isServing }
    guard let leader = members.max(by: { nodes[$0].activeSince < nodes[$1].activeSince }) else {
      return
    }
    for index in members {
      nodes[index].state = index == leader ? .active : .standby
      nodes[index].leader = nodes[leader].name
    }
  }

  func happen(_ event: ClusterEvent) throws {
    let index = Int(event.a) % nodes.count
    switch event.kind {
    case .reinitialize where !event.kind.matters(with: settings),
      .renumber where !event.kind.matters(with: settings),
      .replace where !event.kind.matters(with: settings):
      break
    case .advance: break
    case .elect, .split:
      let peers = nodes.indices.filter { nodes[$0].clusterID == nodes[index].clusterID }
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
          change({ $0.tag = $0.state == .active ? "active" : "standby" }, other)
        }
      }
    case .lose:
      // The other nodes still name it until the next election.
      nodes[index].state = event.b & 1 == 0 ? .standby : .stray
      nodes[index].leader = nil
    case .reinitialize:
      // The node joins the other cluster, and leads it if no other node does.
      let isFirst = nodes[index].clusterID == ClusterNode.firstCluster
      let id = isFirst ? ClusterNode.secondCluster : ClusterNode.firstCluster
      let leader = nodes.first { $0.clusterID == id && $0.state == .active }?.name
      electionCount += 1
      (nodes[index].clusterID, nodes[index].leader) = (id, leader)
      nodes[index].state = leader == nil ? .active : .standby
      nodes[index].activeSince = electionCount * 10
      records.restartDeadlines()
    case .rateLimit: nodes[index].reach = .rateLimited(retryAfter: [0, 0, 1, 3][Int(event.b) % 4])
    case .rejectCertificate: nodes[index].reach = .rejectingCertificate
    case .die: nodes[index].reach = .refusing
    case .hang: nodes[index].reach = .hung
    case .revive:
      nodes[index].reach = .well
      (nodes[index].latency, nodes[index].jitter) = (2, 0)
    case .isolate: for other in nodes.indices { nodes[other].reach = .hung }
    case .jitter: nodes[index].jitter = 500
    case .breakTLS: nodes[index].reach = .untrusted
    case .impersonate where event.b % 4 == 3: nodes[index].reach = .wavering
    case .impersonate:
      nodes[index].reach = .impostor(
        ["<html>", "{}", #"{"initialized":true,"sealed":false,"standby":true}"#][Int(event.b) % 3])
    case .seal: nodes[index].state = event.b & 1 == 0 ? .sealed : .performanceStandby
    case .slow: nodes[index].latency = Int64(event.b) * 12
    case .endConnection:
      let known = machine.inventory.prober?.nodes.compactMap(\.member.knownEndpoint) ?? []
      for endpoint in known where key(of: endpoint) == key(of: nodes[index]) {
        machine.connectionEnded(.probe(.health(endpoint)), now: moment)
      }
    case .syncTags: change({ $0.tag = $0.state == .active ? "active" : "standby" }, index)
    case .deregister: change({ $0.isRegistered = false }, index)
    case .register: change({ $0.isRegistered = true }, index)
    case .failSerf: change({ $0.serfFails = true }, index)
    case .failCheck: change({ $0.checkFails = true }, index)
    case .passChecks: change({ ($0.serfFails, $0.checkFails) = (false, false) }, index)
    case .maintain: change({ $0.isMaintained = true }, index)
    case .unmaintain: change({ $0.isMaintained = false }, index)
    case .restart: try restart()
    case .reload:
      reload()
    case .move:
      // The redirector's machine gets or loses the first node's name and addresses, older ones too,
      // which name servers may still return. Then it reloads, as `DiscoveryThread` does.
      let addresses = owners.filter { $0.value == 0 }.keys
      let names = addresses.compactMap { hostNames[$0] }
      machine.setLocalHosts(event.b & 1 == 0 ? [] : Set(addresses).union(names), now: moment)
      reload()
    case .failNames, .fewNames, .findNames: names.happen(event)
    case .renumber where isMoved && index == 0, .replace where isMoved && index == 0: break
    case .renumber, .replace:
      renumberings += 1
      if event.kind == .replace {
        // A new standby takes its place, and the old name no longer resolves.
        let old = nodes[index]
        nodes[index] = ClusterNode(
          name: "\(old.isAllowed ? "vault" : "evil")-\(index)-\(renumberings)",
          isAllowed: old.isAllowed, address: old.address)
        (nodes[index].clusterID, nodes[index].leader) = (old.clusterID, old.leader)
      }
      // No node gets an address that another one had.
      nodes[index].address = Self.address(index, nodes[index].isAllowed, renumberings)
      owners[nodes[index].address] = index
      hostNames[nodes[index].address] = nodes[index].name
    default:
      consul.happen(event, nodeCount: nodes.count)
      wakeQueries()
    }
  }
}
