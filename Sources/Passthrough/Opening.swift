import ProxyProtocol

/// What the first bytes of a connection show.
struct Opening {
  /// How many bytes are examined. This is enough to include a ClientHello's random bytes.
  static let length = 64
  private static let tlsHandshakeRecord: UInt8 = 0x16

  let isTLS: Bool
  let proxySignature: ProxySignature
  /// A hash of a TLS connection's first bytes, to detect a node address that leads back to this
  /// port. Those bytes are partly random, so unrelated connections differ. But a relay forwards
  /// them unchanged, so all connections in such a loop have the same hash.
  ///
  /// Nil for plain HTTP, where unrelated clients begin with the same bytes.
  let fingerprint: Int?

  init(_ bytes: Span<UInt8>) {
    let start = bytes.indices.prefix(Self.length).map { bytes[$0] }
    isTLS = start.first == Self.tlsHandshakeRecord
    proxySignature = ProxyHeaderParser.signature(in: bytes)
    fingerprint = isTLS ? start.hashValue : nil
  }
}
