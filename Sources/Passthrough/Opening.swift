import ProxyProtocol

/// What the first bytes of a connection show.
struct Opening {
  /// A ClientHello has random bytes among this many.
  static let length = 64
  private static let tlsHandshakeRecord: UInt8 = 0x16

  let isTLS: Bool
  let proxySignature: ProxySignature
  /// The same each time that this connection passes, if it goes round in a loop. Nil for plain
  /// HTTP, where unrelated clients begin with the same bytes.
  let fingerprint: Int?

  init(_ bytes: Span<UInt8>) {
    let start = bytes.indices.prefix(Self.length).map { bytes[$0] }
    isTLS = start.first == Self.tlsHandshakeRecord
    proxySignature = ProxyHeaderParser.signature(in: bytes)
    fingerprint = isTLS ? start.hashValue : nil
  }
}
