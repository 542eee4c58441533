package import Sys

/// Whether connections begin with a PROXY header, and who may send one.
///
/// Known limit: behind an NLB that preserves client addresses, connections come from the clients'
/// addresses, which are not in `sources`. Every client is then refused, while the NLB's own health
/// checks pass.
package struct ProxyPolicy: Sendable {
  package let mode: ProxyProtocolMode
  /// Nil where no header is expected.
  package let parser: ProxyHeaderParser?
  private let sources: [AddressBlock]
  /// If true, the header is optional and any peer may send it. It cannot be trusted, so its content
  /// is ignored.
  package private(set) var skipsHeader = false

  package static let off = ProxyPolicy(mode: .off, sources: [])

  /// - Parameter sources: the load balancers' addresses.
  package init(mode: ProxyProtocolMode, sources: [AddressBlock]) {
    self.mode = mode
    parser = ProxyHeaderParser(mode: mode)
    self.sources = sources
  }

  package var isOff: Bool { parser == nil }

  /// The policy for the health port, where a header is optional: an NLB sends one with its checks,
  /// and other load balancers do not.
  package var forHealthChecks: ProxyPolicy {
    if isOff { return self }
    var policy = ProxyPolicy(mode: .any, sources: [])
    policy.skipsHeader = true
    return policy
  }

  package func refuses(_ peer: SocketAddress) -> Bool {
    !isOff && !skipsHeader && !sources.contains { $0.contains(peer) }
  }
}
