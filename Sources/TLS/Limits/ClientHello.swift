import COpenSSL

/// Bounds for the lists in a ClientHello.
///
/// OpenSSL keeps these lists for the life of the session, some of them at fifty times their encoded
/// size, and walks the list of groups once for each key share. Without bounds, one ClientHello can
/// cost megabytes of memory for a connection, or tens of milliseconds of a worker's time. Real
/// clients stay far below every bound.
extension TLSContext {
  /// The values of IANA's registry "TLS ExtensionType Values".
  private enum ExtensionType: UInt32 {
    case statusRequest = 5
    case supportedGroups = 10
    case signatureAlgorithms = 13
    case alpn = 16
    case preSharedKey = 41
    case certificateAuthorities = 47
    case signatureAlgorithmsCert = 50
    case keyShare = 51
  }

  /// The maximum number of cipher suites. OpenSSL itself knows fewer than 200.
  private static let suitesMax = 512
  /// The maximum number of key exchange groups. Each takes 2 bytes.
  private static let groupsMax = 64
  /// The maximum number of signature algorithms. Each takes 2 bytes.
  private static let signatureAlgorithmsMax = 128
  private static let keySharesMax = 8
  private static let alpnBytesMax = 1024
  /// The maximum number of trusted CAs that a client may name (RFC 8446 §4.2.4). Java can be
  /// configured to send its whole trust store.
  private static let authoritiesMax = 256
  private static let authorityBytesMax = 16 << 10
  /// The maximum size of the extension that names OCSP responders (RFC 6066 §8). Real clients name
  /// none, so their extension has 5 bytes.
  private static let responderBytesMax = 64
  /// The maximum number of tickets that a client may offer. OpenSSL tries to decrypt each ticket.
  private static let offeredSessionsMax = 8

  /// Makes OpenSSL check each ClientHello of `context` before it processes it.
  static func limitClientHellos(of context: OpaquePointer) {
    // The callback is a C function that captures nothing, and exists as long as the program.
    unsafe SSL_CTX_set_client_hello_cb(
      context,
      { ssl, alert, _ in
        guard let ssl = unsafe ssl, unsafe !TLSContext.isWithinBounds(ssl) else {
          return SSL_CLIENT_HELLO_SUCCESS
        }
        unsafe SocketBIO.with(SSL_get_rbio(ssl)) { $0.rejectHello() }
        unsafe alert?.pointee = SSL_AD_ILLEGAL_PARAMETER
        return SSL_CLIENT_HELLO_ERROR
      }, nil)
  }

  private static func isWithinBounds(_ ssl: OpaquePointer) -> Bool {
    // With nil, OpenSSL only returns the length of its own list, 2 bytes for each suite.
    guard unsafe SSL_client_hello_get0_ciphers(ssl, nil) <= 2 * suitesMax else { return false }
    return unsafe bytes(of: .statusRequest, in: ssl) <= responderBytesMax
      && bytes(of: .supportedGroups, in: ssl) <= 2 + 2 * groupsMax
      && bytes(of: .signatureAlgorithms, in: ssl) <= 2 + 2 * signatureAlgorithmsMax
      && bytes(of: .signatureAlgorithmsCert, in: ssl) <= 2 + 2 * signatureAlgorithmsMax
      && bytes(of: .alpn, in: ssl) <= alpnBytesMax
      && bytes(of: .certificateAuthorities, in: ssl) <= authorityBytesMax
      && entries(of: .preSharedKey, in: ssl, trailerBytes: 4) <= offeredSessionsMax
      && entries(of: .certificateAuthorities, in: ssl) <= authoritiesMax
      && entries(of: .keyShare, in: ssl, headerBytes: 2) <= keySharesMax
  }

  /// The length of an extension in bytes; 0 if the client did not send it.
  private static func bytes(of type: ExtensionType, in ssl: OpaquePointer) -> Int {
    var start: UnsafePointer<UInt8>?
    var count = 0
    // If the extension is there, OpenSSL points `start` at its own memory. Only `count` is used.
    return unsafe SSL_client_hello_get0_ext(ssl, type.rawValue, &start, &count) == 1 ? count : 0
  }

  /// The number of entries in an extension that begins with a list: 2 bytes of length, then the
  /// entries. Each entry has a header of `headerBytes`, 2 bytes of length, a value, and a trailer
  /// of `trailerBytes`.
  private static func entries(
    of type: ExtensionType, in ssl: OpaquePointer, headerBytes: Int = 0, trailerBytes: Int = 0
  ) -> Int {
    var start: UnsafePointer<UInt8>?
    var count = 0
    // If the extension is there, OpenSSL points `start` at `count` readable bytes of its own
    // memory.
    guard unsafe SSL_client_hello_get0_ext(ssl, type.rawValue, &start, &count) == 1,
      let start = unsafe start
    else { return 0 }
    let bytes = unsafe UnsafeBufferPointer(start: start, count: count)
    guard bytes.count >= 2 else { return 0 }
    let end = unsafe min(bytes.count, 2 + Int(bytes[0]) << 8 + Int(bytes[1]))
    var entries = 0
    var position = 2
    while position + headerBytes + 2 <= end {
      let length = position + headerBytes
      position = unsafe length + 2 + Int(bytes[length]) << 8 + Int(bytes[length + 1]) + trailerBytes
      entries += 1
    }
    return entries
  }
}
