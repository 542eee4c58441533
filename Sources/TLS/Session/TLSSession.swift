import COpenSSL
package import Sys

/// The TLS state of one connection, confined to the thread of its worker.
///
/// A session runs the server's side of TLS for Frontend's `Transport`. It does its I/O through a
/// `SocketBIO`, which implements OpenSSL's I/O interface, *BIO*.
///
///     init ─► handshake ─► read / write ─► closeNotify ─► (deinit)
///                └──────────┴──► failed: its alert, if any, is in the send buffer
///
/// A session reads from the BIO's socket, and writes to the BIO's send buffer. It never waits and
/// never sends. The caller must:
///
/// - Send the buffer after every call, whatever the result. A read can respond to a key update, and
///   a failure leaves its alert in the buffer.
/// - Not read again while bytes are unsent, or a client could fill the buffer.
/// - Poll the socket level-triggered, because a read may leave bytes in the kernel.
///
/// A call out of order is a bug of the caller. It ends the session, not the process.
@safe
package struct TLSSession: ~Copyable {
  private enum Phase {
    case handshaking, open, failed
  }

  // Owned by this value: created in `init` and freed in `deinit`, so every use of it is safe.
  private let ssl: OpaquePointer
  private let bio: SocketBIO
  private var phase = Phase.handshaking
  private var hasSentCloseNotify = false
  /// Retained for OpenSSL's callbacks, which hold no references.
  private let context: TLSContext
  /// Nil if no client certificate is requested.
  private let verifier: ClientVerifier?

  /// Creates a session that waits for its ClientHello.
  ///
  /// - Parameter bio: its socket must outlive the session.
  /// - Throws: `.library` if out of memory.
  package init(context: TLSContext, bio: SocketBIO, now: MonotonicTime) throws(TLSError) {
    ERR_clear_error()
    guard let ssl = unsafe context.makeSession() else { throw .fromErrorQueue() }
    let verifier = context.clients.flatMap { unsafe ClientVerifier($0, for: ssl, now: now) }
    guard verifier != nil || context.clients == nil, unsafe bio.attach(to: ssl) else {
      unsafe SSL_free(ssl)
      throw .fromErrorQueue()
    }
    unsafe SSL_set_accept_state(ssl)
    unsafe self.ssl = ssl
    self.bio = bio
    self.context = context
    self.verifier = verifier
  }

  deinit {
    let ssl = unsafe ssl
    if unsafe phase == .failed || SSL_pending(ssl) > 0 {
      // Wipe the record buffer, which may hold plaintext: unread data, or a rejected record.
      WipedMemory.during { unsafe SSL_free(ssl) }
    } else {
      unsafe SSL_free(ssl)
    }
  }
}

// MARK: - Steps

extension TLSSession {
  /// Continues the handshake as far as the received bytes allow. Returns `.done` when it is
  /// complete.
  package mutating func handshake() -> TLSProgress {
    guard phase == .handshaking else { return outOfOrder("a handshake continued after its end") }
    let waiting = unsafe attempt { ssl in unsafe SSL_do_handshake(ssl) }
    // Free the CA names that the client sent. Parsed, they can take thirty times their encoded
    // size, and OpenSSL would keep them for the life of the session.
    unsafe copenssl_forget_peer_authorities(ssl)
    if let waiting { return waiting }
    phase = .open
    unsafe SSL_set_msg_callback(ssl, nil)
    bio.endHandshake()
    // From 3.2 on, OpenSSL does not read ahead in a handshake, so a request that came with the
    // client's last message is still in the kernel. `hasMore` makes the caller read it.
    return .done(hasMore: hasPendingBytes || OpenSSL_version_num() >= 0x3020_0000)
  }

  /// Decrypts data from the client and appends it to `output`: at least 1 byte, at most one record,
  /// and at most the free capacity of `output`, which must not be 0.
  package mutating func read(into output: inout OutputSpan<UInt8>) -> TLSProgress {
    guard phase == .open, !output.isFull else {
      return outOfOrder("a session was read out of order, or into a full buffer")
    }
    var bytesRead = 0
    // `buffer` is the whole span, and its first `count` bytes are initialized. OpenSSL writes
    // directly after them, and reports the number of bytes in `bytesRead`.
    let waiting = unsafe output.withUnsafeMutableBufferPointer { buffer, count in
      let free = unsafe buffer.baseAddress.map { unsafe $0 + count }
      let capacity = buffer.count - count
      let waiting = unsafe attempt { ssl in unsafe copenssl_read(ssl, free, capacity, &bytesRead) }
      count += bytesRead
      return waiting
    }
    return waiting ?? .done(hasMore: hasPendingBytes)
  }

  /// Encrypts all of `bytes` and appends the result to the send buffer.
  package mutating func write(_ bytes: Span<UInt8>) -> TLSProgress {
    guard phase == .open, !hasSentCloseNotify else {
      return outOfOrder("a session was written to before its handshake or after its end")
    }
    if bytes.isEmpty { return .done(hasMore: false) }
    var bytesWritten = 0
    // The span is readable during the call, and OpenSSL keeps no pointer to it: the send buffer
    // never blocks, so there is no write to repeat.
    let waiting = unsafe bytes.withUnsafeBufferPointer { buffer in
      unsafe attempt { ssl in
        unsafe SSL_write_ex(ssl, buffer.baseAddress, buffer.count, &bytesWritten)
      }
    }
    return waiting ?? .done(hasMore: false)
  }

  /// Appends close_notify to the send buffer, once. The session can still read. Does nothing before
  /// the end of the handshake and after a failure, because OpenSSL forbids it then.
  package mutating func closeNotify() {
    if phase != .open || hasSentCloseNotify { return }
    hasSentCloseNotify = true
    _ = unsafe attempt { ssl in
      // 0 means that the peer's close_notify has not arrived yet. This call does not wait for it.
      unsafe SSL_shutdown(ssl) >= 0 ? 1 : -1
    }
  }

  /// Whether the session holds part of a record, or data that the caller has not read yet.
  package var isInRecord: Bool {
    // The state is a constant, null-terminated string: "RB" while the body of a record is missing.
    unsafe hasPendingBytes || strcmp(SSL_rstate_string(ssl), "RB") == 0
  }

  private var hasPendingBytes: Bool { unsafe SSL_has_pending(ssl) == 1 }

  /// Calls OpenSSL and converts its result. All calls that can fail go through here.
  ///
  /// Returns nil for success. The error queue is empty before and after the call, so that no error
  /// is blamed on another session.
  @inline(__always)
  private mutating func attempt(_ operation: (OpaquePointer) -> Int32) -> TLSProgress? {
    // The queue is nearly always empty. So check it first: that costs a twentieth as much as
    // clearing its 16 entries.
    if ERR_peek_error() != 0 { ERR_clear_error() }
    let result = unsafe operation(ssl)
    if result > 0 { return nil }
    return progress(after: result)
  }

  @inline(never)
  private mutating func progress(after result: Int32) -> TLSProgress {
    let error = unsafe SSL_get_error(ssl, result)
    if let reason = bio.failureReason { return fail(TLSFailure(reason)) }
    switch error {
    case SSL_ERROR_WANT_READ:
      return bio.isBudgetSpent ? .budgetSpent : .wantsRead
    case SSL_ERROR_ZERO_RETURN:
      return .closed
    case SSL_ERROR_SYSCALL where bio.systemError == 0:
      return .closed
    case SSL_ERROR_SYSCALL:
      return fail(TLSFailure(systemError: bio.systemError))
    default:
      return fail(unsafe TLSFailure(OpenSSLError.takeFirst(), of: ssl))
    }
  }

  private mutating func fail(_ failure: TLSFailure) -> TLSProgress {
    phase = .failed
    ERR_clear_error()
    return .failed(failure)
  }

  private mutating func outOfOrder(_ rule: StaticString) -> TLSProgress {
    bio.output.faults.report(rule)
    return fail(TLSFailure(.internalError))
  }
}

// MARK: - Properties

extension TLSSession {
  /// The negotiated version; before the end of the handshake, the highest one that the server
  /// offers.
  package var protocolVersion: TLSVersion {
    unsafe TLSVersion(rawValue: SSL_version(ssl)) ?? .tls13
  }

  package var isResumed: Bool { unsafe SSL_session_reused(ssl) == 1 }

  /// The key exchange group of the finished handshake. Nil if it used no group, as in TLS 1.2 with
  /// a resumed session or RSA key exchange.
  package var group: TLSGroup? {
    if isResumed, protocolVersion == .tls12 { return nil }
    let nid = unsafe copenssl_negotiated_group(ssl)
    return nid == NID_undef ? nil : TLSGroup(nid: nid)
  }

  /// Whether the client would still be accepted; true if it sent no certificate. The certificate is
  /// verified again if the CAs or CRLs were reloaded since its last verification, or if a minute
  /// has passed.
  package func isClientTrusted(at now: MonotonicTime) -> Bool {
    unsafe verifier?.isTrusted(ssl, at: now) ?? true
  }

  /// The subject of the client's certificate in RFC 2253 form, for the log; nil if the client sent
  /// none. In a resumed session, it comes from the full handshake with which the session began.
  package var clientSubject: String? {
    // The session owns the certificate, and the text is a copy.
    guard let certificate = unsafe SSL_get0_peer_certificate(ssl) else { return nil }
    return unsafe CertificateFacts.text(of: X509_get_subject_name(certificate))
  }
}

/// The result of one step of a TLS session. Waiting is a value, not an error.
///
/// There is no `wantsWrite`: a session writes to a `ByteBuffer`, and fails if that is full.
package enum TLSProgress: Equatable, Sendable {
  /// The step is complete. If `hasMore` is true, read again without polling: OpenSSL may hold bytes
  /// from the socket, which polling cannot report. These bytes may be only part of a record. Once a
  /// read returns `.wantsRead`, OpenSSL holds no complete record.
  case done(hasMore: Bool)
  /// The session can continue only when the descriptor is readable.
  case wantsRead
  /// The session has read all the bytes that this time slice allows. The caller continues after it
  /// has served other connections.
  case budgetSpent
  /// The peer has sent close_notify or closed the connection.
  case closed
  /// The session has failed. If there is an alert for the peer, it is in the send buffer.
  case failed(TLSFailure)
}
