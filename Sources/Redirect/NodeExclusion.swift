/// Why a node would get no client even as the leader. It is for the alerts and the diagnosis, and
/// no selection depends on it.
package enum NodeExclusion: Equatable, Sendable {
  /// It lacks this tag of `--require-tag`, which a leader does not gain.
  case missingTag(String)
  /// It is outside `--allow-target`, is our own listener, or has no usable address.
  case address(reason: String, fault: DiscoveryFault?)
  case otherCluster(reason: String)
  /// Without probes: it lacks the check with this ID, which marks the leader.
  case missingCheck(String)
  /// Without probes: other nodes register themselves, and this one does not, so Vault would not tag it.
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
