import COpenSSL
import Glibc
package import Sys

/// A custom BIO (OpenSSL's I/O interface) that connects a TLS session to its socket and to the
/// connection's send buffer. Confined to the thread of its worker.
///
/// For fairness, a worker serves each connection for one *time slice*, and then moves on. In a time
/// slice, a session may read only a *budget* of bytes. The budget is enforced here, beneath
/// `SSL_read`, because one `SSL_read` can loop over many records. When the budget is used up, the
/// BIO reports "retry", which ends that loop.
@safe
package final class SocketBIO {
  /// The maximum number of steps that OpenSSL's state machine may take for one connection after the
  /// handshake. This limits key updates, alerts and attempts to renegotiate, which cost the server
  /// work but carry no request. No real client needs a dozen of these messages.
  ///
  /// A key update takes 3 steps, so the limit allows 21 updates. If the server must update its own
  /// key in response, an update takes 5 steps, and the limit allows about 13.
  package static let idleMessagesMax = 64

  /// The maximum number of bytes that a client may send before the server responds to its
  /// ClientHello. Post-quantum key shares, a ticket that contains a client certificate, and the
  /// bytes that are read ahead together take half of this limit.
  static let helloBytesMax = 48 << 10
  /// The maximum number of bytes that a client may send in the whole handshake. It allows for the
  /// client's certificates, and for 16 KiB of early data, which OpenSSL skips (RFC 8446 §4.2.10).
  /// Without this limit, OpenSSL would skip empty records of early data forever.
  static let handshakeBytesMax = 96 << 10

  /// A non-blocking stream socket. Its owner keeps it open as long as the session exists.
  let descriptor: Int32
  let output: ByteBuffer
  /// The number of bytes that the session may still read in this time slice.
  package private(set) var bytesLeft = 0
  /// True if a read in this time slice was deferred because `bytesLeft` was 0, not because the
  /// socket had no bytes.
  private(set) var isBudgetSpent = false
  /// The client has closed its side of the connection.
  private(set) var isAtEnd = false
  /// The `errno` of the last failed read, or 0.
  private(set) var systemError: Int32 = 0
  /// The ClientHello, or one of its lists, is longer than any client needs.
  private(set) var hasRejectedHello = false
  private var handshakeBytes = 0
  private var isHandshaking = true
  /// The session that owns the BIO; nil before `attach`, and once the session is freed.
  private var ssl: OpaquePointer?
  /// The session tried to write more than the send buffer may contain.
  private(set) var hasOverflowed = false
  /// The steps that OpenSSL has taken since the handshake for *idle messages*, which carry no
  /// application data.
  private var idleMessages = 0

  /// - Parameters:
  ///   - descriptor: a non-blocking stream socket, which the caller owns and which must outlive the
  ///     session.
  ///   - output: the send buffer, which also defines how much may be unsent.
  package init(descriptor: Int32, output: ByteBuffer) {
    self.descriptor = descriptor
    self.output = output
  }

  package var hasReceived: Bool { handshakeBytes > 0 }

  /// Whether the server has sent its ServerHello. A HelloRetryRequest (RFC 8446 §4.1.4) does not
  /// count. `SSL_get_state` is not used, because OpenSSL 3.2 renumbered the states, and the library
  /// may be newer than the headers that this program was built with.
  package var hasSentServerHello: Bool {
    // `destroy` clears the pointer before the session is freed.
    guard let ssl = unsafe ssl else { return false }
    // In TLS 1.3 and in a resumption, the server sends Finished together with the ServerHello. So a
    // sent Finished shows that the ServerHello was sent. With a count of 0, OpenSSL only returns
    // the message's length, and writes nothing.
    var unused: UInt8 = 0
    if unsafe SSL_get_finished(ssl, &unused, 0) > 0 { return true }
    // In a full TLS 1.2 handshake, OpenSSL chooses the cipher and sends the ServerHello in one
    // step. So a chosen cipher shows that the ServerHello was sent.
    return unsafe SSL_version(ssl) != TLS1_3_VERSION && SSL_get_pending_cipher(ssl) != nil
  }

  /// Starts a new time slice, in which the session may read `bytes` bytes.
  @inline(__always)
  package func setReadBudget(bytes: Int) {
    bytesLeft = bytes
    isBudgetSpent = false
  }

  /// Counts one step of OpenSSL's state machine after the handshake. Returns false if the client
  /// has exceeded `idleMessagesMax`.
  func countIdleMessage() -> Bool {
    idleMessages += 1
    return !isFlooded
  }

  /// True if the client has sent more messages without application data than any client needs.
  var isFlooded: Bool {
    idleMessages > Self.idleMessagesMax || handshakeBytes > Self.handshakeBytesMax
  }

  /// Why the session must end, whatever OpenSSL returns; nil if it may go on.
  var failureReason: TLSFailure.Reason? {
    if isFlooded { return .messageFlood }
    if hasOverflowed { return .sendQueueFull }
    return hasRejectedHello ? .clientHelloTooLarge : nil
  }

  enum Received {
    case bytes(Int)
    /// The socket has no bytes now, or `bytesLeft` is 0.
    case retry
    /// The client has closed its side, the socket has failed, or the handshake is too long.
    case end
  }

  /// Reads at most `room` bytes into `pointer`, where `room` bytes must be writable.
  @inline(__always)
  @unsafe
  func receive(into pointer: UnsafeMutableRawPointer, room: Int) -> Received {
    let bytes = min(room, bytesLeft)
    guard bytes > 0 else {
      isBudgetSpent = true
      return .retry
    }
    while true {
      let result = unsafe recv(descriptor, pointer, bytes, 0)
      if result > 0 {
        bytesLeft -= result
        if isHandshaking, isHandshakeTooLong(result) { return .end }
        return .bytes(result)
      }
      if result == 0 {
        isAtEnd = true
        return .end
      }
      let code = errno
      if code == EAGAIN { return .retry }
      if code != EINTR {
        systemError = code
        return .end
      }
    }
  }

  private func isHandshakeTooLong(_ bytes: Int) -> Bool {
    handshakeBytes += bytes
    if handshakeBytes > Self.helloBytesMax, !hasSentServerHello { hasRejectedHello = true }
    return hasRejectedHello || isFlooded
  }

  func rejectHello() {
    hasRejectedHello = true
  }

  /// Appends `bytes` to the send buffer; returns false if they do not fit.
  @inline(__always)
  func send(_ bytes: Span<UInt8>) -> Bool {
    if output.append(bytes) { return true }
    hasOverflowed = true
    return false
  }
}

// MARK: - OpenSSL callbacks

extension SocketBIO {
  /// Gives `ssl` an OpenSSL BIO that calls this object and retains it. Returns false if out of
  /// memory.
  func attach(to ssl: OpaquePointer) -> Bool {
    guard let method = unsafe Self.method, let bio = unsafe BIO_new(method) else { return false }
    // `destroy` releases this reference.
    unsafe BIO_set_data(bio, Unmanaged.passRetained(self).toOpaque())
    unsafe BIO_set_init(bio, 1)
    // The session takes over the BIO's only reference, for both directions.
    unsafe SSL_set_bio(ssl, bio, bio)
    unsafe self.ssl = ssl
    return true
  }

  /// Calls `body` with the `SocketBIO` of a BIO that `attach` created. Returns nil if the BIO has
  /// no `SocketBIO`.
  @inline(__always)
  static func with<Result>(
    _ bio: OpaquePointer?, _ body: (SocketBIO) -> Result
  ) -> Result? {
    guard let data = unsafe BIO_get_data(bio) else { return nil }
    // `attach` stored the pointer with a reference that only `destroy` releases.
    return unsafe Unmanaged<SocketBIO>.fromOpaque(data)._withUnsafeGuaranteedRef(body)
  }

  /// Limits the messages without application data that the client may send after the handshake: key
  /// updates, attempts to renegotiate, and alerts. Exceeding `idleMessagesMax` ends the session,
  /// even while OpenSSL is in one of its read loops. Call this once, when the handshake is
  /// complete.
  ///
  /// Empty records are not counted here: OpenSSL itself fails at the 33rd of them in a row.
  func endHandshake() {
    isHandshaking = false
    // The callback is a C function that captures nothing, and exists as long as the program.
    unsafe SSL_set_info_callback(ssl) { ssl, event, _ in
      // OpenSSL reports one of these events for each step of a handshake message (such as a key
      // update), and for each alert. A rejected renegotiation is counted through the alert that
      // OpenSSL sends.
      guard event & (SSL_CB_LOOP | SSL_CB_ALERT) != 0, let ssl = unsafe ssl else { return }
      let mayContinue = unsafe SocketBIO.with(SSL_get_rbio(ssl)) { $0.countIdleMessage() }
      if mayContinue != true { unsafe SocketBIO.stopReading(ssl) }
    }
  }

  /// Ends a session while OpenSSL is in one of its read loops: OpenSSL drops what it has already
  /// read, and the loop ends at the next record.
  static func stopReading(_ ssl: OpaquePointer) {
    // Called from a callback of `ssl`, so the session is valid.
    unsafe SSL_set_shutdown(ssl, SSL_get_shutdown(ssl) | SSL_RECEIVED_SHUTDOWN)
  }

  /// The functions of the BIO, created once for the whole process; nil if out of memory.
  ///
  /// The pointer is written here only. Afterwards OpenSSL only reads it, from any thread.
  nonisolated(unsafe) private static let method: OpaquePointer? = {
    let type = BIO_get_new_index() | BIO_TYPE_SOURCE_SINK
    // The callbacks are C functions that capture nothing, and the method is never freed.
    guard let method = unsafe BIO_meth_new(type, "socket") else { return nil }
    unsafe BIO_meth_set_read_ex(method, read)
    unsafe BIO_meth_set_write_ex(method, append)
    unsafe BIO_meth_set_ctrl(method, control)
    unsafe BIO_meth_set_destroy(method, destroy)
    return unsafe method
  }()

  private static let read:
    @convention(c) (
      OpaquePointer?, UnsafeMutablePointer<CChar>?, Int, UnsafeMutablePointer<Int>?
    ) -> Int32 =
      { bio, bytes, room, count in
        unsafe BIO_clear_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
        guard let bytes = unsafe bytes else { return 0 }
        // OpenSSL passes `room` writable bytes.
        let received = unsafe with(bio) { this in
          unsafe this.receive(into: UnsafeMutableRawPointer(bytes), room: room)
        }
        switch received {
        case .bytes(let received):
          unsafe count?.pointee = received
          return 1
        case .retry:
          unsafe BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
          return 0
        case .end, nil:
          return 0
        }
      }

  private static let append:
    @convention(c) (
      OpaquePointer?, UnsafePointer<CChar>?, Int, UnsafeMutablePointer<Int>?
    ) -> Int32 =
      { bio, bytes, count, written in
        guard let bytes = unsafe bytes else { return 0 }
        // OpenSSL passes `count` readable bytes.
        let start = unsafe UnsafeRawPointer(bytes).assumingMemoryBound(to: UInt8.self)
        let source = unsafe UnsafeBufferPointer(start: start, count: count)
        let isAppended = unsafe with(bio) { this in
          this.send(unsafe Span(_unsafeElements: source))
        }
        guard isAppended == true else { return 0 }
        unsafe written?.pointee = count
        return 1
      }

  /// Handles two BIO commands. `BIO_CTRL_FLUSH` succeeds at once, because this BIO has no buffer of
  /// its own. `BIO_CTRL_EOF` reports whether the peer has closed its side.
  private static let control:
    @convention(c) (OpaquePointer?, Int32, Int, UnsafeMutableRawPointer?) -> Int =
      { bio, command, _, _ in
        switch command {
        case BIO_CTRL_FLUSH: 1
        // OpenSSL passes a BIO that `attach` created.
        case BIO_CTRL_EOF: unsafe with(bio) { $0.isAtEnd } == true ? 1 : 0
        default: 0
        }
      }

  private static let destroy: @convention(c) (OpaquePointer?) -> Int32 = { bio in
    // Releases the reference that `attach` took. OpenSSL destroys a BIO only once.
    guard let data = unsafe BIO_get_data(bio) else { return 1 }
    unsafe Unmanaged<SocketBIO>.fromOpaque(data).takeRetainedValue().ssl = nil
    unsafe BIO_set_data(bio, nil)
    return 1
  }
}
