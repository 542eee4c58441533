import COpenSSL

/// Recognises what a client sent instead of its first TLS record, by the 5 bytes where the record
/// header should be.
///
/// OpenSSL itself recognises only four HTTP methods, and Vault's clients use more.
enum FirstRecord: Int32 {
  case httpRequest = 100
  case proxyHeader
  case notTLS

  /// Nil if the header looks like TLS: its second byte is 3, the major version of every TLS and SSL
  /// 3 record (RFC 8446 §5.1).
  init?(header: InlineArray<5, UInt8>) {
    if header[1] == 3 { return nil }
    // "PROXY" of version 1, and the first 5 bytes of the signature of version 2.
    let proxyHeaders: [InlineArray<5, UInt8>] = [
      [0x50, 0x52, 0x4F, 0x58, 0x59], [0x0D, 0x0A, 0x0D, 0x0A, 0x00],
    ]
    if proxyHeaders.contains(where: { $0.elementsEqual(header) }) {
      self = .proxyHeader
    } else if header.looksLikeMethod {
      self = .httpRequest
    } else {
      self = .notTLS
    }
  }

  /// Installs a message callback that checks the first record header of each session of `context`.
  /// The callback then removes itself, or hands over to `CertificateMessage.check` if client
  /// certificates are requested.
  static func install(in context: OpaquePointer) {
    // The callbacks are C functions that capture nothing, and exist as long as the program.
    unsafe SSL_CTX_set_msg_callback(context) { isWritten, _, contentType, bytes, count, ssl, _ in
      guard isWritten == 0, contentType == SSL3_RT_HEADER, count == 5, let bytes = unsafe bytes
      else { return }
      let requestsCertificate = unsafe SSL_get_verify_mode(ssl) != SSL_VERIFY_NONE
      unsafe SSL_set_msg_callback(ssl, requestsCertificate ? CertificateMessage.check : nil)
      // OpenSSL passes 5 readable bytes, as checked above.
      let header = InlineArray<5, UInt8> { index in
        unsafe bytes.load(fromByteOffset: index, as: UInt8.self)
      }
      // `TLSFailure` reports the first error in OpenSSL's queue. So queue this error now, before
      // OpenSSL adds its own "wrong version".
      if let found = FirstRecord(header: header) { copenssl_raise(ERR_LIB_USER, found.rawValue) }
    }
  }
}

extension InlineArray where count == 5, Element == UInt8 {
  fileprivate func elementsEqual(_ other: Self) -> Bool {
    for index in indices where self[index] != other[index] { return false }
    return true
  }

  /// True for `GET /`, `LIST ` or `DELET`: capital letters, then at most a space and the first
  /// character of a request target.
  fileprivate var looksLikeMethod: Bool {
    var index = 0
    while index < 5, UInt8(ascii: "A")...UInt8(ascii: "Z") ~= self[index] { index += 1 }
    if index < 3 { return false }
    if index == 5 { return true }
    if self[index] != UInt8(ascii: " ") { return false }
    return index == 4 || [UInt8(ascii: "/"), UInt8(ascii: "*")].contains(self[4])
      || UInt8(ascii: "a")...UInt8(ascii: "z") ~= self[4]
  }
}
