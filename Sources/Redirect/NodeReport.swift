package struct NodeReport: Equatable, Sendable {
  /// Consul's node name, or the probed URL.
  package let name: String
  /// `host:port`, or empty if the node has no usable address.
  package let address: String
  package let state: NodeState
  /// Why the node may not be the target; nil for an eligible node, including the target.
  package let reason: String?
  /// `reason` as a value that commands can test; nil for most reasons.
  package let fault: DiscoveryFault?
  /// Why the node would get no clients even as the leader; nil if no such reason is known.
  package let exclusion: NodeExclusion?
  /// The node's leaf, and the CA in its chain that expires first. Empty if they are unknown, and
  /// for a seed, an unresponsive node or a node of another cluster.
  package let certificates: [NodeCertificate]

  package init(
    name: String, address: String, state: NodeState, reason: String? = nil,
    fault: DiscoveryFault? = nil, exclusion: NodeExclusion? = nil,
    certificates: [NodeCertificate] = []
  ) {
    self.fault = fault
    self.name = name
    self.address = address
    self.state = state
    self.reason = reason
    self.exclusion = exclusion
    self.certificates = certificates
  }

  /// The Unix time after which the node's chain no longer verifies.
  package var certificateNotAfter: Int64? { certificates.map(\.notAfter).min() }
}
