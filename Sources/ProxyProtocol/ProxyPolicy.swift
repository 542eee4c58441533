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

  package static let off = ProxyPolicy(mode: .off, sources: [])

  /// - Parameter sources: the load balancers' addresses.
  package init(mode: ProxyProtocolMode, sources: [AddressBlock]) {
    self.mode = mode
    parser = ProxyHeaderParser(mode: mode)
    self.sources = sources
  }

  package var isOff: Bool { parser == nil }

  /// Whether `peer` would need a header that it may not send.
  package func refuses(_ peer: SocketAddress) -> Bool {
    !isOff && !sources.contains { $0.contains(peer) }
  }
}
