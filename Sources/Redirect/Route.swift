package import Sys

/// Where the passthrough port connects to while a node is the target.
package struct Route: Equatable, Sendable {
  package let target: RedirectTarget
  /// At least one, in the order in which they are tried.
  package let addresses: [SocketAddress]

  package init(to target: RedirectTarget, at addresses: [SocketAddress]) {
    precondition(!addresses.isEmpty, "a route without an address")
    self.target = target
    self.addresses = addresses
  }
}

/// A consistent snapshot for the passthrough port.
package struct RouteTable: Sendable {
  package let destination: Destination
  /// Nil while no node is active, or its addresses are unknown.
  package let route: Route?
  /// The state of each node, by its `host:port`.
  package let states: [String: NodeState]
}
