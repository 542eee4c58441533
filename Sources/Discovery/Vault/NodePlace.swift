import Redirect

/// Where to ask a node.
struct NodeEndpoint: Hashable, Sendable {
  /// The URL of the node's API. The certificate must have its host, a name or an address.
  let target: RedirectTarget
  /// The addresses of the host. Empty if the host is an address, or if libcurl looks it up for each
  /// connection.
  let addresses: [String]
  /// The node's address in Consul, which need not be the one that is asked. If it changes, the
  /// target leads to another host. Nil without Consul.
  let registered: String?

  init(_ target: RedirectTarget, addresses: [String] = [], registered: String? = nil) {
    self.target = target
    self.addresses = addresses
    self.registered = registered
  }

  /// Whether both are one node: a shared address is enough, since a name server may leave out some.
  func isSame(as other: NodeEndpoint) -> Bool {
    target == other.target && registered == other.registered
      && (addresses == other.addresses || addresses.contains { other.addresses.contains($0) })
  }
}

/// A node that is asked itself, and where to ask it.
struct NodePlace: Equatable, Sendable {
  /// Where clients are sent if the node is active.
  let node: ActiveNode
  let endpoint: Endpoint
  /// Why clients must not be sent to the node; nil if they may.
  var refusal: Rejection?
  /// No name in `--vault-addr` leads to this place any more. It is still asked, because clients are
  /// sent there.
  var hasLeft = false

  enum Endpoint: Equatable, Sendable {
    case known(NodeEndpoint)
    /// The name has not been looked up yet, or the lookup failed, so there is no address to ask.
    case missing(HealthState)
  }

  init(_ node: ActiveNode, _ endpoint: Endpoint? = nil, refusal: Rejection? = nil) {
    self.node = node
    self.endpoint = endpoint ?? .known(NodeEndpoint(node.target))
    self.refusal = refusal
  }

  /// Whether both are asked at the same place, whatever clients call them.
  func isSame(as other: NodePlace) -> Bool {
    guard case .known(let mine) = endpoint, case .known(let its) = other.endpoint else {
      return endpoint == other.endpoint
    }
    return mine.isSame(as: its)
  }
}
