import COpenSSL
import Synchronization
import Sys

/// Verifies the certificates of all clients, whichever context their connection began with.
///
/// All contexts share one store. Reloaded authorities and revocation lists therefore apply to
/// connected clients too, and no context keeps old ones.
package final class ClientTrustStore: Sendable {
  private let current: Published<ClientTrust>
  /// Replaced values that workers may still be using. Freeing a long revocation list would block a
  /// worker for too long, so the publishing thread does it.
  private let retired = Mutex<[ClientTrust]>([])

  /// Verifies clients with `trust` until another one is published.
  init(_ trust: ClientTrust) {
    current = Published(trust)
  }

  /// Grows by one with each publication. A client that was verified in an earlier generation must
  /// be verified again.
  @inline(__always)
  package var generation: UInt64 { current.generation }

  /// The authorities and revocation lists now in force.
  func load() -> ClientTrust { current.load() }

  /// Verifies all clients with `trust` from now on.
  func publish(_ trust: ClientTrust) {
    let old = current.publish(trust)
    retired.withLock { $0.append(old) }
  }

  /// Frees the replaced values that no worker uses any more. Called by the publishing thread only.
  func releaseRetired() {
    var freesMuch = false
    retired.withLock { retired in
      for index in retired.indices.reversed() where isKnownUniquelyReferenced(&retired[index]) {
        freesMuch = retired.remove(at: index).hasLongList || freesMuch
      }
    }
    // The entries of a long list are small. malloc would keep their memory for more of them.
    if freesMuch { MemoryLimit.returnFreeMemory() }
  }

  // MARK: - As OpenSSL sees it

  /// Makes `context` ask for client certificates and verify them, in every handshake and every
  /// resumption.
  ///
  /// - Parameter trust: the authorities whose names the context sends to clients; it may still be
  ///   unpublished.
  /// - Throws: `.library` if OpenSSL refuses a setting or has no memory left.
  func install(_ trust: ClientTrust, in context: OpaquePointer) throws(TLSError) {
    let isNamed = unsafe trust.authorities.pointers.allSatisfy { authority in
      unsafe SSL_CTX_add_client_CA(context, authority) == 1
    }
    guard isNamed else { throw .library(reason: "refused a client CA") }
    try unsafe ContextAttachment.clients.attach(self, to: context)
    let required = trust.verification.mode == .required ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0
    unsafe SSL_CTX_set_verify(context, SSL_VERIFY_PEER | required, nil)
    unsafe SSL_CTX_set_cert_verify_callback(context, Self.verify, nil)
    let isSet = unsafe SSL_CTX_set_session_ticket_cb(context, Self.date, Self.judgeTicket, nil) == 1
    guard isSet else { throw .library(reason: "refused a ticket callback") }
  }

  /// Verifies the certificate that the client of `ssl` sent; returns OpenSSL's result (`X509_V_OK`
  /// or an error).
  private func judge(
    _ certificate: OpaquePointer, intermediates: OpaquePointer?, of ssl: OpaquePointer
  ) -> Int32 {
    // The caller owns the session and keeps it alive during the call.
    let level = unsafe SSL_get_security_level(ssl)
    return unsafe load().judge(certificate, intermediates: intermediates, securityLevel: level)
  }

  /// Whether the client of `ssl`, whose handshake is complete, would still be accepted now. True
  /// for a client without a certificate.
  func isTrusted(_ ssl: OpaquePointer) -> Bool {
    // The session owns both the certificate and the chain.
    guard let certificate = unsafe SSL_get0_peer_certificate(ssl) else { return true }
    let intermediates = unsafe SSL_get_peer_cert_chain(ssl)
    return unsafe judge(certificate, intermediates: intermediates, of: ssl) == X509_V_OK
  }

  /// The store that `install` attached to the context of `ssl`.
  private static func of(_ ssl: OpaquePointer) -> ClientTrustStore? {
    unsafe ContextAttachment.clients.object(of: ssl, as: ClientTrustStore.self)
  }

  private static let verify: @convention(c) (OpaquePointer?, UnsafeMutableRawPointer?) -> Int32 = {
    verification, _ in
    // OpenSSL passes the verification that it has prepared. It holds the session, the client's
    // certificate, and the other certificates that the client sent.
    let index = SSL_get_ex_data_X509_STORE_CTX_idx()
    guard let ssl = unsafe OpaquePointer(X509_STORE_CTX_get_ex_data(verification, index)),
      let store = unsafe of(ssl), let certificate = unsafe X509_STORE_CTX_get0_cert(verification)
    else { return 0 }
    let error = unsafe store.judge(
      certificate, intermediates: X509_STORE_CTX_get0_untrusted(verification), of: ssl)
    unsafe X509_STORE_CTX_set_error(verification, error)
    return error == X509_V_OK ? 1 : 0
  }

  /// Puts the time of the full handshake into a session's first ticket. Later ones inherit it.
  private static let date: @convention(c) (OpaquePointer?, UnsafeMutableRawPointer?) -> Int32 = {
    ssl, _ in
    // OpenSSL passes the connection whose ticket it is making, and copies the bytes.
    if unsafe SSL_session_reused(ssl) == 1 { return 1 }
    var now = WallClock.now().bigEndian
    return unsafe SSL_SESSION_set1_ticket_appdata(SSL_get_session(ssl), &now, Int64.bitWidth / 8)
  }

  /// Whether the client has proved its key within the life of one ticket. In TLS 1.3 each
  /// resumption gives a new ticket, so one that was forged with a stolen key would otherwise
  /// outlive that key for ever (RFC 8446 §4.6.1).
  private static func isRecent(_ session: OpaquePointer?) -> Bool {
    var (bytes, count) = unsafe (UnsafeMutableRawPointer?.none, 0)
    // The session owns the bytes, of which `count` are readable.
    unsafe SSL_SESSION_get0_ticket_appdata(session, &bytes, &count)
    guard let bytes = unsafe bytes, count == Int64.bitWidth / 8 else { return false }
    let proved = Int64(bigEndian: unsafe bytes.loadUnaligned(as: Int64.self))
    let now = WallClock.now()
    // The clock of the server that has made the ticket may be an hour ahead.
    return (now - Int64(TicketKeyRing.ticketSeconds)...now + 3600).contains(proved)
  }

  /// Verifies the client certificate in a session ticket with the current authorities, revocation
  /// lists and time.
  ///
  /// A session that a full handshake would refuse is not resumed: the client gets a full handshake,
  /// whose alert says why. A ticket contains no intermediates, so a client that needs some has a
  /// full handshake each time.
  private static let judgeTicket:
    @convention(c) (
      OpaquePointer?, OpaquePointer?, UnsafePointer<UInt8>?, Int, SSL_TICKET_STATUS,
      UnsafeMutableRawPointer?
    ) -> SSL_TICKET_RETURN = { ssl, session, _, _, status, _ in
      guard status == SSL_TICKET_SUCCESS || status == SSL_TICKET_SUCCESS_RENEW,
        let ssl = unsafe ssl, let store = unsafe of(ssl)
      else { return SSL_TICKET_RETURN_IGNORE_RENEW }
      // OpenSSL passes the session that it has just decrypted, which owns the certificate.
      if let certificate = unsafe SSL_SESSION_get0_peer(session) {
        guard unsafe isRecent(session),
          unsafe store.judge(certificate, intermediates: nil, of: ssl) == X509_V_OK
        else { return SSL_TICKET_RETURN_IGNORE_RENEW }
      }
      return status == SSL_TICKET_SUCCESS ? SSL_TICKET_RETURN_USE : SSL_TICKET_RETURN_USE_RENEW
    }
}
