import COpenSSL

/// How far the handshake of one outbound connection got. libcurl's error codes do not show it: the
/// same rejection is a connect, send or receive error, depending on the TLS version and on timing.
///
/// Confined to the connection's thread.
package final class OutboundHandshake {
  package enum Stage: Equatable, Sendable {
    case notStarted
    /// The server has not responded to the ClientHello.
    case helloSent
    /// The server responded with something other than a TLS record.
    case notTLS
    /// The server responded with this fatal alert (RFC 8446 §6).
    case helloRejected(alert: UInt8)
    /// The server speaks TLS. If we have replied to a certificate request, the server has accepted
    /// the reply.
    case proceeding
    /// The server requested a client certificate, and has sent nothing since we replied with ours,
    /// or with none. The request does not prove that a certificate is required: by default, Vault
    /// asks for a certificate but accepts clients without one.
    case certificateSent
    /// The server sent this fatal alert after our reply to its certificate request.
    case certificateRejected(alert: UInt8)
  }

  package private(set) var stage = Stage.notStarted
  /// The subject alternative names of the server's certificate, as `DNS:name`; nil until it
  /// arrives.
  package private(set) var serverNames: [String]?
  /// Nil until the server's chain is verified. Stays nil unless `recordsExpiry` is set.
  package private(set) var expiry: ChainExpiry?
  /// The verification error that ended the handshake (X509_STORE_CTX_get_error(3)), or nil.
  package private(set) var chainError: Int?
  private let recordsExpiry: Bool

  /// The ex_data index at which an `SSL_CTX` retains its `OutboundHandshake`. The context needs its
  /// own reference, because a pooled connection outlives the libcurl transfer that opened it.
  private static let index = unsafe CRYPTO_get_ex_new_index(
    CRYPTO_EX_INDEX_SSL_CTX, 0, nil, nil, nil
  ) { _, pointer, _, _, _, _ in
    // OpenSSL calls this once for each context; the slot is empty or was retained by `init`.
    guard let pointer = unsafe pointer else { return }
    unsafe Unmanaged<OutboundHandshake>.fromOpaque(pointer).release()
  }

  /// Observes `context`, a valid `SSL_CTX` of a single connection, through the message callback of
  /// `limitServerMessages`.
  package init(observing context: UnsafeMutableRawPointer, recordsExpiry: Bool) {
    self.recordsExpiry = recordsExpiry
    // The context takes over this reference. If that fails for lack of memory, `stage` never
    // changes.
    let retained = unsafe Unmanaged.passRetained(self)
    if unsafe SSL_CTX_set_ex_data(OpaquePointer(context), Self.index, retained.toOpaque()) != 1 {
      unsafe retained.release()
    }
  }

  /// Updates the connection's `stage` from the arguments of a message callback
  /// (SSL_set_msg_callback(3)).
  static func record(
    _ message: UnsafeRawBufferPointer, type: Int32, isWritten: Bool, of ssl: OpaquePointer
  ) {
    // The session and the message are valid during the callback; the context retains the instance.
    guard let first = unsafe message.first, let last = unsafe message.last,
      let handshake = unsafe instance(of: ssl)
    else { return }
    if isWritten {
      handshake.sent(type, first: Int32(first))
    } else {
      handshake.received(type, first: Int32(first), last: last)
    }
  }

  /// Records the server's names, and its chain's error or expiry. `verification` is a verify
  /// callback's `X509_STORE_CTX`, which has the session and its certificate.
  static func record(verification: OpaquePointer?, hasSucceeded: Bool) {
    guard
      let ssl = unsafe X509_STORE_CTX_get_ex_data(
        verification, SSL_get_ex_data_X509_STORE_CTX_idx()),
      let leaf = unsafe X509_STORE_CTX_get0_cert(verification),
      let handshake = unsafe instance(of: OpaquePointer(ssl))
    else { return }
    handshake.serverNames = unsafe CertificateFacts.alternativeNames(of: leaf)
    if !hasSucceeded, unsafe SSL_get_verify_mode(OpaquePointer(ssl)) != SSL_VERIFY_NONE {
      handshake.chainError = Int(unsafe X509_STORE_CTX_get_error(verification))
    }
    if hasSucceeded, handshake.recordsExpiry {
      handshake.expiry = unsafe ChainExpiry(of: verification)
    }
  }

  private static func instance(of ssl: OpaquePointer) -> OutboundHandshake? {
    // The session is valid, and its context retains the instance.
    guard let pointer = unsafe SSL_CTX_get_ex_data(SSL_get_SSL_CTX(ssl), index) else { return nil }
    return unsafe Unmanaged<OutboundHandshake>.fromOpaque(pointer).takeUnretainedValue()
  }

  private func sent(_ type: Int32, first: Int32) {
    guard type == SSL3_RT_HANDSHAKE else { return }
    if first == SSL3_MT_CLIENT_HELLO { stage = .helloSent }
    if first == SSL3_MT_CERTIFICATE { stage = .certificateSent }
  }

  private func received(_ type: Int32, first: Int32, last: UInt8) {
    switch (stage, type, first) {
    case (.helloSent, SSL3_RT_HEADER, _):
      if !(SSL3_RT_CHANGE_CIPHER_SPEC...SSL3_RT_APPLICATION_DATA).contains(first) {
        stage = .notTLS
      }
    case (.helloSent, SSL3_RT_ALERT, SSL3_AL_FATAL): stage = .helloRejected(alert: last)
    case (.certificateSent, SSL3_RT_ALERT, SSL3_AL_FATAL): stage = .certificateRejected(alert: last)
    // The server has accepted our last message if it sends a handshake message (such as Finished or
    // a session ticket), close_notify or data.
    case (.helloSent, SSL3_RT_HANDSHAKE, _), (.certificateSent, SSL3_RT_HANDSHAKE, _),
      (.certificateSent, SSL3_RT_ALERT, _),
      (.certificateSent, SSL3_RT_INNER_CONTENT_TYPE, SSL3_RT_APPLICATION_DATA):
      stage = .proceeding
    default: break
    }
  }
}
