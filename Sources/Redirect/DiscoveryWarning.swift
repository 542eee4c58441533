/// Shown in the log, on the status page, and by `--print-target` and `--diagnose`.
package enum DiscoveryWarning: Equatable, Sendable {
  /// The IDs of other clusters that some nodes belong to. Those nodes get no clients.
  case otherClusters([String])
  /// The names of one cluster's active nodes, other than the target.
  case otherActiveNodes([String])
  /// With seeds: no other seed or past leader of this cluster responds, so nothing could name the
  /// target's successor.
  case lastKnownNode
  /// With Consul and probes: the target is still active, although Consul no longer lists it.
  case activeNodeDeregistered
  /// With Consul and probes: the target is still active, although Consul has it in maintenance.
  case activeNodeInMaintenance
  /// The target's host name does not resolve on this host.
  case unresolvedTarget(String)

  package var text: String {
    switch self {
    case .otherClusters(let ids):
      "some nodes belong to another cluster, and get no clients: \(ids.prefix(5).joined(separator: ", "))"
    case .otherActiveNodes(let names):
      "more than one node is active, and these get no clients: \(names.prefix(5).joined(separator: ", "))"
    case .lastKnownNode: "the leader is the only known node, so nothing could name its successor"
    case .activeNodeDeregistered:
      "consul no longer lists the active node, and may not list a successor either"
    case .activeNodeInMaintenance:
      "the active node is in maintenance in consul, and gets clients for as long as it stays active"
    case .unresolvedTarget(let host): "the target's name \(host) does not resolve on this host"
    }
  }

  package var remedy: String {
    switch self {
    case .otherClusters: "remove them, or set --cluster-id if theirs is the right one"
    case .otherActiveNodes:
      "look for a clone, such as a restored snapshot, or one node under two names"
    case .lastKnownNode: "use a DNS name for all nodes, or a load balancer, as the seed"
    case .activeNodeDeregistered:
      "start the Consul agent on that node's host; if that agent runs, Consul's ACLs may hide the "
        + "node: this redirector then needs a token with service:read and node:read, in "
        + "CONSUL_HTTP_TOKEN_FILE; only if Consul has no ACLs, or a management token does not see the "
        + "node either, Vault needs a complete service_registration block: follow \"Add a registration "
        + "block\" in prepare.md"
    case .activeNodeInMaintenance:
      "to move the clients, step that node down; or end the maintenance"
    case .unresolvedTarget: "check that clients can resolve it"
    }
  }
}
