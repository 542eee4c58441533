package import Sys

/// Whether connections begin with a PROXY header, and who may send one.
///
/// An NLB that preserves client addresses connects from those addresses, so `sources` rejects every
/// client, while the NLB's own health checks pass.
package struct ProxyPolicy: Sendable {
  package let mode: ProxyProtocolMode
  /// Nil where no header is expected.
  package let parser: ProxyHeaderParser?
  private let sources: [AddressBlock]
  /// A header may come from anywhere, or be missing. Its content is then worthless, and is ignored.
  package private(set) var skipsHeader = false

  package static let off = ProxyPolicy(mode: .off, sources: [])

  /// - Parameter sources: the load balancers' addresses.
  package init(mode: ProxyProtocolMode, sources: [AddressBlock]) {
    self.mode = mode
    parser = ProxyHeaderParser(mode: mode)
    self.sources = sources
  }

  package var isOff: Bool { parser == nil }

  /// For the health port of a redirector with this policy. An NLB sends a header with its checks, and
  /// other load balancers do not.
  package var forHealthChecks: ProxyPolicy {
    if isOff { return self }
    var policy = ProxyPolicy(mode: .any, sources: [])
    policy.skipsHeader = true
    return policy
  }

  /// Whether `peer` would need a header that it may not send.
  package func refuses(_ peer: SocketAddress) -> Bool {
    !isOff && !skipsHeader && !sources.contains { $0.contains(peer) }
  }
}
