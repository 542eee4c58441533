import COpenSSL

/// The most handshake messages and non-data records, in total, that a server may send on one
/// connection. A handshake has thirty at most. After it, servers send a few session tickets, and a
/// key update once in many gigabytes.
private let serverMessagesMax = 256

/// The ex_data index at which each `SSL` counts its server's messages.
private let messageCountIndex = CRYPTO_get_ex_new_index(
  CRYPTO_EX_INDEX_SSL, 0, nil, nil, nil, nil)

/// Ends a connection of `context`, an `SSL_CTX` for clients, if the server sends more than
/// `serverMessagesMax` messages or records that are not application data.
///
/// Without this limit, a server could block the calling thread for ever: OpenSSL reads such
/// messages in a loop as long as bytes arrive, and checks no timeout. Examples are HelloRequests,
/// fragments of one handshake message, key updates and session tickets.
///
/// This also rejects certificates that would take OpenSSL seconds to parse or to verify
/// (`CertificateMessage`).
package func limitServerMessages(of context: UnsafeMutableRawPointer) {
  unsafe copenssl_reject_compressed_certificates(OpaquePointer(context))
  unsafe copenssl_set_peer_certificate_bytes(
    OpaquePointer(context), CertificateMessage.serverBytesMax)
  unsafe disableFiniteFieldDH(in: OpaquePointer(context))
  // OpenSSL passes the verification that it has prepared, with the server's certificates.
  unsafe SSL_CTX_set_cert_verify_callback(
    OpaquePointer(context),
    { verification, _ in
      guard unsafe CertificateMessage.admit(verification) != nil else { return 0 }
      let result = unsafe X509_verify_cert(verification)
      unsafe OutboundHandshake.record(verification: verification, hasSucceeded: result == 1)
      return result
    }, nil)
  // The callback is a C function that captures nothing, and exists as long as the program.
  unsafe SSL_CTX_set_msg_callback(OpaquePointer(context)) {
    isWritten, version, type, bytes, byteCount, ssl, _ in
    guard let ssl = unsafe ssl, let bytes = unsafe bytes else { return }
    // OpenSSL passes `byteCount` readable bytes.
    let message = unsafe UnsafeRawBufferPointer(start: bytes, count: byteCount)
    unsafe OutboundHandshake.record(message, type: type, isWritten: isWritten != 0, of: ssl)
    guard isWritten == 0 else { return }
    switch type {
    case SSL3_RT_HANDSHAKE:
      unsafe CertificateMessage.check(isWritten, version, type, bytes, byteCount, ssl, nil)
    // In both cases, the first byte is the record's content type. Data records are not counted.
    case SSL3_RT_HEADER, SSL3_RT_INNER_CONTENT_TYPE:
      // OpenSSL passes the header or the type, so there is at least one byte.
      if unsafe bytes.load(as: UInt8.self) == UInt8(SSL3_RT_APPLICATION_DATA) { return }
    default: return
    }
    // The ex_data pointer's bits are the count. The pointer is never dereferenced.
    let count = unsafe Int(bitPattern: SSL_get_ex_data(ssl, messageCountIndex)) + 1
    let stored = unsafe UnsafeMutableRawPointer(bitPattern: count)
    // If the count cannot be stored for lack of memory, end the connection.
    let isCounted = unsafe SSL_set_ex_data(ssl, messageCountIndex, stored) == 1
    if isCounted, count <= serverMessagesMax { return }
    unsafe SocketBIO.stopReading(ssl)
    // Raise an error for libcurl to log. Otherwise the connection would seem to have closed
    // cleanly.
    copenssl_raise(ERR_LIB_SSL, SSL_R_UNEXPECTED_MESSAGE)
  }
}

/// Makes a handshake fail as soon as the server's chain turns out to be untrusted. `context` is a
/// valid `SSL_CTX` for clients.
///
/// From 8.17 on, libcurl would finish the handshake first, and so send our client certificate to an
/// untrusted server. If the server rejected our certificate, libcurl would report that alert
/// instead of the untrusted chain.
package func requireTrustedChain(in context: UnsafeMutableRawPointer) {
  unsafe SSL_CTX_set_verify(OpaquePointer(context), SSL_VERIFY_PEER, nil)
}

/// Removes the TLS 1.2 ciphers that let the server choose a Diffie-Hellman group, because a group
/// of 10,000 bits costs the client a second. All other ciphers stay as configured.
private func disableFiniteFieldDH(in context: OpaquePointer) {
  // The caller's context is valid, and OpenSSL copies the new list.
  let names = unsafe Cipher.all(in: context).map(\.name)
  let kept = names.filter { name in !["DHE-", "ADH-", "TLS_"].contains { name.hasPrefix($0) } }
  // If no cipher is left, OpenSSL keeps its previous list.
  unsafe SSL_CTX_set_cipher_list(context, kept.joined(separator: ":"))
}
