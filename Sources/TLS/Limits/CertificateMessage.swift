import COpenSSL

/// Checks the Certificate message of a client or a server before OpenSSL parses it. OpenSSL parses
/// every certificate before it verifies any, so even an untrusted peer can make it do costly
/// parsing.
///
/// The checks in this folder mainly limit the CPU time and memory that a handshake can cost.
/// `TLSContext` installs the checks as OpenSSL callbacks. `limitServerMessages` installs this
/// type's `check` on connections to Consul and the nodes.
///
/// A message is rejected if:
///
/// - A certificate defines its own elliptic curve, which RFC 5480 §2.1.1 forbids. A crafted curve
///   costs OpenSSL a second for each certificate.
/// - It has more than ten certificates. A hundred small certificates keep a worker busy for a tenth
///   of a second.
enum CertificateMessage {
  /// The maximum size in bytes of a client's message: about eight certificates.
  static let clientBytesMax = 16 << 10
  /// The maximum size in bytes of a server's message: enough for a chain with post-quantum
  /// signatures.
  static let serverBytesMax = 32 << 10
  private static let certificatesMax = 10

  /// The prefix of the object identifiers for a curve's field type (1.2.840.10045.1,
  /// RFC 3279 §2.3.5). Only a certificate that defines its own curve has such an identifier.
  private static let fieldType: [UInt8] = [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x01]

  /// A message callback (SSL_set_msg_callback(3)), which sees each message before it is parsed.
  static let check:
    @convention(c) (
      Int32, Int32, Int32, UnsafeRawPointer?, Int, OpaquePointer?, UnsafeMutableRawPointer?
    ) -> Void = { isWritten, version, contentType, bytes, count, ssl, _ in
      guard isWritten == 0, contentType == SSL3_RT_HANDSHAKE, count > 7, let bytes = unsafe bytes
      else { return }
      // OpenSSL passes `count` readable bytes, and its session, both valid during the call.
      let buffer = unsafe UnsafeRawBufferPointer(start: bytes, count: count)
      guard unsafe buffer[0] == UInt8(SSL3_MT_CERTIFICATE) else { return }
      let message = unsafe Array(buffer)
      if definesCurve(message) {
        unsafe reject(buffer, of: ssl, ERR_LIB_EC, EC_R_UNKNOWN_GROUP)
      } else if certificateCount(message, isTLS13: version == TLS1_3_VERSION) > certificatesMax {
        unsafe reject(buffer, of: ssl, ERR_LIB_SSL, SSL_R_EXCESSIVE_MESSAGE_SIZE)
      }
    }

  /// The first step of every certificate verify callback. `context` is the callback's
  /// `X509_STORE_CTX`.
  ///
  /// - Returns: the session, if the peer's certificates may be verified. Nil if `check` rejected
  ///   the message, or a certificate would be too costly to verify. The context's error is then
  ///   set.
  static func admit(_ context: OpaquePointer?) -> OpaquePointer? {
    // The context is valid during the callback, and so are its session and its certificates.
    let index = SSL_get_ex_data_X509_STORE_CTX_idx()
    guard let ssl = unsafe OpaquePointer(X509_STORE_CTX_get_ex_data(context, index)),
      unsafe SSL_get_verify_result(ssl) != Int(X509_V_ERR_APPLICATION_VERIFICATION),
      let leaf = unsafe Certificate(retaining: X509_STORE_CTX_get0_cert(context))
    else {
      unsafe X509_STORE_CTX_set_error(context, X509_V_ERR_APPLICATION_VERIFICATION)
      return nil
    }
    let sent = unsafe [leaf] + Certificate.all(in: X509_STORE_CTX_get0_untrusted(context))
    guard sent.contains(where: \.hasRelativeDistributionPoint) else { return unsafe ssl }
    unsafe X509_STORE_CTX_set_error(context, X509_V_ERR_INVALID_EXTENSION)
    return nil
  }

  private static func definesCurve(_ message: [UInt8]) -> Bool {
    message.indices.contains {
      message[$0] == fieldType[0] && message[$0...].starts(with: fieldType)
    }
  }

  /// Counts the certificates in a message (RFC 5246 §7.4.2, RFC 8446 §4.4.2). A malformed message
  /// is left for OpenSSL to reject.
  private static func certificateCount(_ message: [UInt8], isTLS13: Bool) -> Int {
    /// The offset after a field that begins with its length.
    func end(of start: Int, lengthBytes: Int) -> Int {
      guard start + lengthBytes <= message.count else { return message.count }
      let length = message[start..<start + lengthBytes].reduce(0) { $0 << 8 | Int($1) }
      return start + lengthBytes + length
    }
    // After the type and the length, TLS 1.3 has a request context. Then comes the list's length.
    var offset = (isTLS13 ? end(of: 4, lengthBytes: 1) : 4) + 3
    var count = 0
    while offset < message.count {
      offset = end(of: offset, lengthBytes: 3)
      // In TLS 1.3, extensions follow each certificate.
      if isTLS13 { offset = end(of: offset, lengthBytes: 2) }
      count += 1
    }
    return count
  }

  /// Makes the handshake fail. A message callback cannot return an error, so this takes two steps:
  /// it marks the session as rejected, and then corrupts the message.
  private static func reject(
    _ message: UnsafeRawBufferPointer, of ssl: OpaquePointer?, _ library: Int32, _ reason: Int32
  ) {
    // Queue the reason now, because only the first error in OpenSSL's queue is reported.
    copenssl_raise(library, reason)
    // Step 1 guarantees the rejection. The verify callback calls `admit`, which fails on the result
    // that is set here. SSL_VERIFY_PEER makes that failure fatal even if verification was off. The
    // caller's session is valid.
    if let ssl = unsafe ssl {
      unsafe SSL_set_verify_result(ssl, Int(X509_V_ERR_APPLICATION_VERIFICATION))
      unsafe SSL_set_verify(ssl, SSL_VERIFY_PEER, nil)
    }
    // Step 2 corrupts a length field, so that OpenSSL gives up before the costly parsing. No API
    // can fail a handshake between reading and parsing. `CertificateMessageTests` checks that
    // OpenSSL parses this same buffer.
    //
    // The write is safe although the pointer is const: the memory is the session's heap buffer, and
    // has more than 7 bytes.
    let bytes = unsafe UnsafeMutableRawBufferPointer(mutating: message)
    for index in 4..<7 { unsafe bytes[index] = 0xff }
  }
}
