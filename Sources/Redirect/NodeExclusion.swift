/// A forecast of why a node would get no clients if it became the leader, for alerts and the
/// diagnosis. `Selection` applies the rules themselves, and does not read this value.
package enum NodeExclusion: Equatable, Sendable {
  /// The node lacks this tag of `--require-tag`, and would not gain it by becoming the leader.
  case missingTag(String)
  /// The node is outside `--allow-target`, is our own listener, or has no usable address.
  case address(reason: String, fault: DiscoveryFault?)
  case otherCluster(reason: String)
  /// Without probes: the node lacks the Consul check with this ID, which marks the leader.
  case missingCheck(String)
  /// Without probes: Vault has registered other nodes in Consul, but not this node, so Vault would
  /// not tag it as active.
  case missingRegistration

  package var text: String {
    switch self {
    case .missingTag(let tag): "it has no tag \(tag)"
    case .address(let reason, _), .otherCluster(let reason): reason
    case .missingCheck(let id): "it has no check \(id)"
    case .missingRegistration: "it is not registered by Vault itself"
    }
  }
}
