import COpenSSL
import Sys

/// Verifies the client certificate of one session: in its handshake, when it resumes, and again
/// while it stays connected. Confined to the session's thread.
///
/// This folder implements client authentication (`--client-ca`). `TLSContext` installs the OpenSSL
/// callbacks, and each `TLSSession` owns a verifier. The verifier gets the current client CAs and
/// CRLs from `ClientTrustStore`.
final class ClientVerifier {
  /// How often a connected client is verified again. Even without a reload, its certificate or a
  /// CRL may have expired.
  private static let interval = Timeout(seconds: 60)

  private let store: ClientTrustStore
  private var verifiedGeneration: UInt64
  private var nextVerification: MonotonicTime
  /// The certificates that the client sent but its chain did not need. They are kept because, after
  /// a CA rotation, a cross-certificate among them may be the only path to a trusted CA.
  ///
  /// They are stored as DER, because parsed certificates take up to sixty times the memory. That
  /// matters, because the list is filled before the client proves that it has the leaf's key. An
  /// attacker can fill it by sending somebody else's valid certificate as the leaf.
  private var spareCertificates: [[UInt8]] = []

  /// Registers with `ssl`, which must be freed before this object. Nil if out of memory.
  init?(_ store: ClientTrustStore, for ssl: OpaquePointer, now: MonotonicTime) {
    self.store = store
    verifiedGeneration = store.generation
    nextVerification = now + Self.interval
    // OpenSSL reserves index 0 for the application (SSL_set_app_data(3)).
    guard unsafe SSL_set_ex_data(ssl, 0, Unmanaged.passUnretained(self).toOpaque()) == 1 else {
      return nil
    }
  }

  /// Whether the client would still be accepted: see `TLSSession.isClientTrusted`.
  ///
  /// After the client CA is replaced, a client of the old CA stays trusted if it sent a
  /// cross-certificate from the new CA. A resumed session lacks that cross-certificate, because
  /// tickets do not store it. So a client that has resumed gets one `403`, and must reconnect.
  func isTrusted(_ ssl: OpaquePointer, at now: MonotonicTime) -> Bool {
    // Read the generation before verifying, so that the next call notices a concurrent reload.
    let generation = store.generation
    if generation == verifiedGeneration, now < nextVerification { return true }
    // The caller's session owns the certificate and the chain.
    if let leaf = unsafe Certificate(retaining: SSL_get0_peer_certificate(ssl)) {
      let sent = unsafe Certificate.all(in: SSL_get_peer_cert_chain(ssl))
      let spare = spareCertificates.compactMap { Certificate(der: $0) }
      if (try? unsafe verify(leaf, untrusted: sent + spare, of: ssl)) == nil { return false }
    }
    verifiedGeneration = generation
    nextVerification = now + Self.interval
    return true
  }

  private func verify(
    _ leaf: Certificate, untrusted: [Certificate], of ssl: OpaquePointer
  ) throws(VerificationError) -> [Certificate] {
    // The caller's session is valid during the call.
    let level = unsafe SSL_get_security_level(ssl)
    return try store.load().verify(leaf, untrusted: untrusted, securityLevel: level)
  }

  /// Moves the certificates that are not in `chain` from `stack` to `spareCertificates`.
  private func setAside(from stack: OpaquePointer?, allBut chain: [Certificate]) {
    for (index, one) in unsafe Certificate.all(in: stack).enumerated().reversed()
    where !chain.contains(where: one.isSame) {
      spareCertificates.insert(one.der, at: 0)
      // The stack owns a reference to each element. Going backwards keeps the indices valid.
      unsafe X509_free(OpaquePointer(OPENSSL_sk_delete(stack, Int32(index))))
    }
  }
}

// MARK: - OpenSSL callbacks

extension ClientVerifier {
  /// Makes `context` request client certificates, and send the names of the CAs in `trust` as a
  /// hint. A session without a `ClientVerifier` rejects every certificate.
  static func install(_ trust: ClientTrust, in context: OpaquePointer) throws(TLSError) {
    // The context copies the names. The callbacks are C functions that capture nothing.
    let authorities = trust.authorities.certificates
    guard authorities.allSatisfy({ unsafe SSL_CTX_add_client_CA(context, $0.pointer) == 1 }),
      unsafe SSL_CTX_set_session_ticket_cb(context, stampTicket, verifyTicket, nil) == 1
    else { throw .fromErrorQueue() }
    let required = trust.verification.mode == .required ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0
    unsafe SSL_CTX_set_verify(context, SSL_VERIFY_PEER | required, nil)
    unsafe SSL_CTX_set_cert_verify_callback(context, verifyHandshake, nil)
  }

  private static func of(_ ssl: OpaquePointer) -> ClientVerifier? {
    // `init` stored the pointer, and the verifier outlives the session.
    unsafe SSL_get_ex_data(ssl, 0).map {
      unsafe Unmanaged<ClientVerifier>.fromOpaque($0).takeUnretainedValue()
    }
  }

  private static let verifyHandshake:
    @convention(c) (OpaquePointer?, UnsafeMutableRawPointer?) -> Int32 = { context, _ in
      // OpenSSL passes a prepared X509_STORE_CTX, valid during the call, with the session and the
      // certificates that the client sent.
      guard let ssl = unsafe CertificateMessage.admit(context), let verifier = unsafe of(ssl),
        let leaf = unsafe Certificate(retaining: X509_STORE_CTX_get0_cert(context))
      else { return 0 }
      let sent = unsafe X509_STORE_CTX_get0_untrusted(context)
      do throws(VerificationError) {
        let chain = try unsafe verifier.verify(leaf, untrusted: Certificate.all(in: sent), of: ssl)
        unsafe verifier.setAside(from: sent, allBut: chain)
        return 1
      } catch {
        unsafe X509_STORE_CTX_set_error(context, error.code)
        return 0
      }
    }

  /// Stores the time of the full handshake in a session's first ticket, for `isRecent`. Tickets
  /// that are issued at a resumption inherit that time.
  private static let stampTicket: SSL_CTX_generate_session_ticket_fn = { ssl, _ in
    // OpenSSL passes the connection whose ticket it is creating, and copies the bytes.
    if unsafe SSL_session_reused(ssl) == 1 { return 1 }
    var now = WallClock.now().bigEndian
    return unsafe SSL_SESSION_set1_ticket_appdata(SSL_get_session(ssl), &now, Int64.bitWidth / 8)
  }

  /// Whether the session's full handshake, in which the client proved that it has its private key,
  /// was at most one ticket lifetime ago.
  ///
  /// In TLS 1.3, each resumption issues a new ticket under the current ticket key
  /// (RFC 8446 §4.6.1). So without this limit, an attacker who forged one ticket with a stolen
  /// ticket key could go on resuming after the stolen key has expired.
  private static func isRecent(_ session: OpaquePointer?) -> Bool {
    var bytes: UnsafeMutableRawPointer?
    var count = 0
    // The session owns the bytes, of which `count` are readable.
    unsafe SSL_SESSION_get0_ticket_appdata(session, &bytes, &count)
    guard let bytes = unsafe bytes, count == Int64.bitWidth / 8 else { return false }
    let proved = Int64(bigEndian: unsafe bytes.loadUnaligned(as: Int64.self))
    let now = WallClock.now()
    // Allow an hour of clock skew, because another server may have issued the ticket.
    return (now - Int64(TicketKeyRing.ticketSeconds)...now + 3600).contains(proved)
  }

  /// Verifies the client certificate in a ticket. If that fails, the ticket is ignored and a full
  /// handshake follows, where a rejected client gets an alert with the reason. A ticket stores no
  /// intermediates, so a client that must send an intermediate never resumes.
  private static let verifyTicket: SSL_CTX_decrypt_session_ticket_fn = {
    ssl, session, _, _, status, _ in
    // OpenSSL passes the connection, and the decrypted session, which owns the certificate.
    guard status == SSL_TICKET_SUCCESS || status == SSL_TICKET_SUCCESS_RENEW,
      let ssl = unsafe ssl, let verifier = unsafe of(ssl)
    else { return SSL_TICKET_RETURN_IGNORE_RENEW }
    if let leaf = unsafe Certificate(retaining: SSL_SESSION_get0_peer(session)) {
      guard unsafe isRecent(session), !leaf.hasRelativeDistributionPoint,
        (try? unsafe verifier.verify(leaf, untrusted: [], of: ssl)) != nil
      else { return SSL_TICKET_RETURN_IGNORE_RENEW }
    }
    return status == SSL_TICKET_SUCCESS ? SSL_TICKET_RETURN_USE : SSL_TICKET_RETURN_USE_RENEW
  }
}
