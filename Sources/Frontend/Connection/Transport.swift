import ProxyProtocol
import Sys
import TLS

/// A socket, with or without TLS, and the bytes that are still to be sent. Callers read and write
/// clear text in both cases.
///
/// Everything to be sent (responses, alerts, session tickets, close_notify) is collected in
/// `unsent`, and leaves in one `send`. With TLS, a response is written to scratch memory and
/// encrypted within the same call, so clear text is never stored.
///
/// This is a class, because the connection's stages share it.
final class Transport {
  private var socket: StreamSocket
  private let unsent: ByteBuffer
  private let pool: BufferPool
  private var bio: SocketBIO?
  private var session: TLSSession?
  /// Whether `end` has freed the TLS session, if any. Nothing more may then be read or written,
  /// because it would bypass TLS. Bytes already in `unsent` are still sent.
  private var hasEnded = false
  /// The descriptor may have bytes to read.
  private(set) var isReadable = false
  /// The last read has found a part of a TLS record. The rest will follow.
  private(set) var isInRecord = false
  private(set) var isOrphanLimited = false
  private var budget = ReadBudget()
  private var proxyHeader = ProxyHeaderReader()

  /// - Parameter unsentBytesMax: the most bytes that may wait to be sent.
  init(socket: consuming StreamSocket, pool: BufferPool, unsentBytesMax: Int) {
    self.socket = socket
    self.pool = pool
    unsent = ByteBuffer(pool: pool, bytesMax: unsentBytesMax)
  }

  /// The descriptor to register with a poller. The transport keeps owning it.
  var fileDescriptor: Int32 { socket.fileDescriptor }
  @inline(__always)
  var unsentBytes: Int { unsent.count }

  /// Makes the next read try the socket. Call it when in doubt: a read that finds nothing is cheap.
  @inline(__always)
  func becomeReadable() { isReadable = true }

  /// Whether there may be input, even if no event has reported it yet. Call it before closing a
  /// connection for lack of input.
  func checkReadable() -> Bool {
    if !isReadable { isReadable = socket.isReadable }
    return isReadable
  }

  /// The client has sent bytes that are still in the kernel.
  var hasUnreadBytes: Bool { socket.unreadBytes > 0 }
  /// The client has closed or reset its side, even if its bytes are still unread.
  var hasPeerFinished: Bool { socket.hasPeerFinished }

  /// Part of a PROXY header or of a handshake has arrived.
  var hasReceived: Bool { proxyHeader.hasBegun || bio?.hasReceived ?? false }
  /// The server has sent its certificate, or has resumed a session.
  var hasSentServerHello: Bool { bio?.hasSentServerHello ?? false }

  /// The kernel has sent all bytes that were written to the socket.
  var isKernelQueueEmpty: Bool { socket.isFlushed }
  var hasSentEverything: Bool { unsent.isEmpty && isKernelQueueEmpty }

  @inline(__always)
  func beginSlice(_ limits: FrontendLimits.LoopBudget) {
    budget.begin(limits)
    bio?.setReadBudget(bytes: limits.sliceBytes)
  }

  /// Ends the time slice, and returns the send buffer's borrowed block to the pool. Any unsent
  /// bytes move to the buffer's own memory.
  @inline(__always)
  func endSlice() { unsent.returnBlock(spare: 0) }

  // MARK: Reading

  /// The least free space that a read gets, in bytes.
  static let readBytesMin = 2048

  /// Reads once into `receive`, and decrypts where the connection uses TLS.
  @inline(__always)
  func read(into receive: ByteBuffer) -> ReadResult {
    guard isReadable else { return .wouldBlock }
    guard budget.tryBeginRead() else { return .budgetSpent }
    if hasEnded {
      pool.faults.report("a connection is read after its end")
      return .failed(.internalError, nil)
    }
    let result = receive.withFreeSpace(atLeast: Self.readBytesMin) { output in
      bio == nil ? receivePlain(into: &output) : receiveEncrypted(into: &output)
    }
    if let result { return result }
    // This cannot happen: the parser refuses a head that is too long before the buffer is full.
    pool.faults.report("a receive buffer is full")
    return .failed(.internalError, nil)
  }

  @inline(__always)
  private func receivePlain(into output: inout OutputSpan<UInt8>) -> ReadResult {
    let result = socket.receive(into: &output)
    isReadable = output.isFull
    return budget.count(result)
  }

  @inline(__always)
  private func receiveEncrypted(into output: inout OutputSpan<UInt8>) -> ReadResult {
    isReadable = false
    switch session?.read(into: &output) {
    case .done(let hasMore):
      isReadable = hasMore
      isInRecord = false
      return .bytes
    case .wantsRead, nil:
      isInRecord = session?.isInRecord ?? false
      return .wouldBlock
    case .budgetSpent:
      isReadable = true
      return .budgetSpent
    case .closed: return .endOfStream
    case .failed(let failure): return .failed(CloseReason(failure), failure)
    }
  }

  /// Discards received bytes without decrypting them.
  func discard() -> ReadResult {
    guard isReadable else { return .wouldBlock }
    guard budget.tryBeginRead() else { return .budgetSpent }
    let result = socket.discard(BufferPool.blockBytes)
    if case .wouldBlock = result { isReadable = false }
    return budget.count(result)
  }

  /// Reads a PROXY header, and no byte after it. If there was nothing to parse, `header` is nil and
  /// `result` says why.
  func readProxyHeader(
    _ parser: ProxyHeaderParser
  ) -> (result: ReadResult, header: ProxyParseResult?) {
    guard isReadable else { return (.wouldBlock, nil) }
    let (result, parsed) = proxyHeader.read(socket, pool, parser)
    switch (result, parsed) {
    case (.wouldBlock, _), (_, .incomplete): isReadable = false
    case (_, .complete): isReadable = socket.isReadable
    default: break
    }
    return switch result {
    case .bytes: (.bytes, parsed)
    case .wouldBlock: (.wouldBlock, nil)
    case .endOfStream: (.endOfStream, nil)
    case .failed: (.failed(.reset, nil), nil)
    }
  }

  // MARK: Sending

  /// Adds what `body` writes to the send buffer, encrypted if the connection uses TLS. `send` sends
  /// it.
  ///
  /// - Parameter bytes: the most bytes that `body` writes.
  /// - Returns: nil if the send buffer would exceed `unsentBytesMax`, or after an internal error.
  ///   The connection must then be closed.
  @inline(__always)
  func write<Result>(
    atLeast bytes: Int, _ body: (inout OutputSpan<UInt8>) -> Result
  ) -> Result? {
    if hasEnded {
      pool.faults.report("a connection is written to after its end")
      return nil
    }
    guard bio != nil else {
      let result = unsent.withFreeSpace(atLeast: bytes + 1) { output in
        let result = body(&output)
        return fits(output) ? result : nil
      }
      if let result = result ?? nil { return result }
      unsent.removeAll()
      return nil
    }
    return pool.withScratch(atLeast: bytes + 1) { output in
      let result = body(&output)
      return fits(output) && encrypt(output.span) ? result : nil
    }
  }

  /// Whether the response fitted into `output`. `write` provides one spare byte, so a full span
  /// means that the response was truncated.
  @inline(__always)
  private func fits(_ output: borrowing OutputSpan<UInt8>) -> Bool {
    if !output.isFull { return true }
    pool.faults.report("a response is longer than its responder announced")
    return false
  }

  private func encrypt(_ bytes: Span<UInt8>) -> Bool {
    if case .done = session?.write(bytes) { true } else { false }
  }

  /// Sends the bytes in the send buffer. Pass `withEnd` if `shutdownWriting` follows at once.
  @inline(__always)
  func send(withEnd: Bool = false) -> SendResult {
    while !unsent.isEmpty {
      switch unsent.withBytes({ socket.send($0, withEnd: withEnd) }) {
      case .bytes(let count): unsent.consume(count)
      case .wouldBlock: return .blocked
      case .endOfStream, .failed: return .broken
      }
    }
    return .sent
  }

  func discardUnsent() { unsent.removeAll() }
  /// Limits how long the kernel keeps unsent bytes after the connection is closed.
  func limitOrphan(to timeout: Timeout) {
    socket.limitLinger(to: timeout)
    isOrphanLimited = true
  }

  /// Adds close_notify to the send buffer. Nothing may be written after it.
  func queueCloseNotify() { session?.closeNotify() }

  /// Adds close_notify to the send buffer, and frees the TLS session and its memory, such as a
  /// rejected client's certificates. What the client still sends can only be discarded.
  func end() {
    queueCloseNotify()
    hasEnded = true
    dropSession()
  }

  /// Frees the session. Later reads use the bare socket, with the rest of the time slice's budget.
  private func dropSession() {
    if let bio { budget.limit(to: bio.bytesLeft) }
    session = nil
    bio = nil
  }

  /// Makes the kernel delay a partly filled segment until `uncork`. On most networks the delay ends
  /// by itself after about 200 ms.
  func cork() { socket.cork() }
  func uncork() { socket.uncork() }

  func shutdownWriting() { socket.shutdownWriting() }
}

// MARK: - TLS

extension Transport {
  /// Starts TLS on the socket. Throws `.library` where OpenSSL has no memory left.
  func beginSession(_ context: TLSContext, now: MonotonicTime) throws(TLSError) {
    let bio = SocketBIO(descriptor: socket.fileDescriptor, output: unsent)
    bio.setReadBudget(bytes: Int(budget.bytesLeft))
    session = try TLSSession(context: context, bio: bio, now: now)
    self.bio = bio
  }

  var hasSession: Bool { bio != nil }

  func handshake() -> TLSProgress {
    guard isReadable else { return .wantsRead }
    isReadable = false
    let progress = session?.handshake() ?? .wantsRead
    switch progress {
    case .done(let hasMore): isReadable = hasMore
    case .budgetSpent: isReadable = true
    case .wantsRead, .closed, .failed: break
    }
    return progress
  }

  /// Drops TLS and all unsent handshake bytes, because the client speaks plain HTTP. What follows
  /// is sent in clear text.
  func fallBackToPlain() {
    dropSession()
    unsent.removeAll()
  }

  var tlsVersion: TLSVersion? { session?.protocolVersion }
  var group: TLSGroup? { session?.group }
  var isResumed: Bool { session?.isResumed ?? false }

  /// Whether the client's certificate is still accepted; true where it sent none.
  @inline(__always)
  func isClientTrusted(at now: MonotonicTime) -> Bool {
    session?.isClientTrusted(at: now) ?? true
  }

  /// Nil if the client sent no certificate.
  var clientSubject: String? { session?.clientSubject }
}
