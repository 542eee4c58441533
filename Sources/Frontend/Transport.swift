import ProxyProtocol
import Sys
import TLS

/// A socket, with or without TLS, and the bytes that are still to be sent. Only the transport knows
/// whether the connection is encrypted.
///
/// Everything to be sent (answers, alerts, session tickets, close_notify) collects in `unsent`,
/// which belongs to this connection, and leaves in one `send`. An answer over TLS is written into
/// memory that is borrowed for one call, and encrypted before that call returns, so clear text is
/// never stored.
///
/// This is a class, because each access to a structure inside a class would call Swift's runtime to
/// check that it is exclusive.
final class Transport {
  private var socket: StreamSocket
  private let unsent: ByteBuffer
  private let pool: BufferPool
  private var wire: TLSWire?
  private var session: TLSSession?
  /// `end` was called. Bytes in `unsent` are still sent, but nothing more may be read or written,
  /// because no session would decrypt or encrypt it.
  private var hasEnded = false
  /// The descriptor may have bytes to read.
  private(set) var isReadable = false
  /// The last read has found a part of a TLS record. The rest will follow.
  private(set) var isInRecord = false
  private var budget = ReadBudget()
  private var proxyHeader = ProxyHeaderReader()
  /// The client may have sent a certificate, which `isClientTrusted` must check.
  private var judgesClient = false

  /// - Parameter unsentBytesMax: the most bytes that may wait to be sent.
  init(socket: consuming StreamSocket, pool: BufferPool, unsentBytesMax: Int) {
    self.socket = socket
    self.pool = pool
    unsent = ByteBuffer(pool: pool, bytesMax: unsentBytesMax)
  }

  /// The descriptor to register with a poller. The transport keeps owning it.
  var number: Int32 { socket.number }
  @inline(__always)
  var unsentBytes: Int { unsent.count }

  /// Gives the socket away, before TLS has begun. Nothing can be read or sent here afterwards.
  func takeSocket() -> StreamSocket { socket.take() }

  /// Makes the next read try the socket. A read that finds nothing costs little.
  @inline(__always)
  func becomeReadable() { isReadable = true }

  /// Checks the socket again. Called before a connection is closed because it has nothing to read.
  func lookAgain() -> Bool {
    if !isReadable { isReadable = socket.isReadable }
    return isReadable
  }

  /// The client has sent bytes that are still in the kernel.
  var hasUnreadBytes: Bool { socket.unreadBytes > 0 }
  /// The client has closed or reset its side, even if its bytes are still unread.
  var hasPeerFinished: Bool { socket.hasPeerFinished }

  /// Part of a PROXY header or of a handshake has arrived.
  var hasReceived: Bool { proxyHeader.hasBegun || wire?.hasReceived ?? false }
  /// The server has sent its certificate, or has resumed a session.
  var hasAnsweredHello: Bool { wire?.hasAnsweredHello ?? false }

  /// The bytes that have arrived are a TLS handshake that offers to resume a session. They stay in
  /// the kernel.
  var offersSession: Bool { socket.offersSession(pool) }

  /// The kernel has sent all bytes that were written to the socket.
  var isOnItsWay: Bool { socket.isOnItsWay }

  /// Starts a turn and sets how much it may read.
  @inline(__always)
  func beginTurn(_ limits: FrontendLimits) {
    budget.begin(limits)
    wire?.beginTurn(bytes: limits.turnBytesMax)
  }

  /// Ends the turn: unsent bytes move from the borrowed block to the buffer's own memory.
  @inline(__always)
  func settle() { unsent.settle(spare: 0) }

  // MARK: Reading

  /// The least free space that a read gets, in bytes.
  static let readBytesMin = 2048

  /// Reads once into `receive`, and decrypts where the connection uses TLS.
  @inline(__always)
  func read(into receive: ByteBuffer) -> ReadResult {
    guard isReadable else { return .wouldBlock }
    guard budget.takeRead() else { return .budgetSpent }
    if hasEnded {
      pool.faults.report("a connection is read after its end")
      return .failed(.internalError, nil)
    }
    let result = receive.withFreeSpace(atLeast: Self.readBytesMin) { output in
      wire == nil ? receivePlain(into: &output) : receiveSealed(into: &output)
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
  private func receiveSealed(into output: inout OutputSpan<UInt8>) -> ReadResult {
    isReadable = false
    switch session?.read(into: &output) {
    case .done(let hasMore):
      (isReadable, isInRecord) = (hasMore, false)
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
    guard budget.takeRead() else { return .budgetSpent }
    let result = socket.discard(BufferPool.blockBytes)
    if case .wouldBlock = result { isReadable = false }
    return budget.count(result)
  }

  /// Reads a PROXY header, and no byte after it. `header` is nil where `result` says why there was
  /// nothing to parse.
  func readProxyHeader(
    _ parser: ProxyHeaderParser
  ) -> (result: ReadResult, header: ProxyParseResult?) {
    guard isReadable else { return (.wouldBlock, nil) }
    let (result, parsed) = proxyHeader.read(socket, pool, parser)
    switch (result, parsed) {
    case (.wouldBlock, _), (_, .incomplete): isReadable = false
    // The next message may not be there yet.
    case (_, .complete): isReadable = socket.isReadable
    default: break
    }
    return (result, parsed)
  }

  // MARK: Sending

  /// Adds what `body` writes to the send buffer, encrypted where the connection uses TLS. `send`
  /// sends it.
  ///
  /// - Parameter bytes: the most bytes that `body` writes.
  /// - Returns: nil where the connection must be closed: more bytes would wait to be sent than
  ///   `unsentBytesMax`, or a fault was reported.
  @inline(__always)
  func write<Result>(
    atLeast bytes: Int, _ body: (inout OutputSpan<UInt8>) -> Result
  ) -> Result? {
    if hasEnded {
      pool.faults.report("a connection is written to after its end")
      return nil
    }
    guard wire != nil else {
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
      return fits(output) && seal(output.span) ? result : nil
    }
  }

  /// An answer that is too long is cut off and fills the span to its last byte. Any other answer
  /// leaves at least one byte free.
  @inline(__always)
  private func fits(_ output: borrowing OutputSpan<UInt8>) -> Bool {
    if !output.isFull { return true }
    pool.faults.report("an answer is longer than its responder announced")
    return false
  }

  private func seal(_ bytes: Span<UInt8>) -> Bool {
    if case .done = session?.write(bytes) { true } else { false }
  }

  /// Sends the bytes in the send buffer. With `withEnd`, `shutdownWriting` follows at once.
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

  /// Discards the bytes that are not sent yet.
  func discardUnsent() { unsent.removeAll() }
  /// Limits how long the kernel keeps what it has not sent when the connection is closed.
  func limitRest(to rest: Timeout) { socket.limitRest(to: rest) }

  /// Adds close_notify to the send buffer. Nothing may be written after it.
  func sayGoodbye() { session?.closeNotify() }

  /// Adds close_notify and frees the session with all it holds, such as a refused client's
  /// certificates. What the client still sends can only be discarded.
  func end() {
    sayGoodbye()
    hasEnded = true
    dropSession()
  }

  /// Frees the session. Reads from the bare socket continue with what remains of the turn's budget.
  private func dropSession() {
    if let wire { budget.limit(to: wire.bytesLeft) }
    session = nil
    wire = nil
  }

  /// Makes the kernel hold sent bytes until `uncork`, or for a fifth of a second on most paths.
  /// Many clients give up a connection that answers before they have sent the whole request.
  func cork() { socket.cork() }
  func uncork() { socket.uncork() }

  /// Sends FIN: no more bytes follow.
  func shutdownWriting() { socket.shutdownWriting() }
}

// MARK: - TLS

extension Transport {
  /// Starts TLS on the socket. Throws `.library` where OpenSSL has no memory left.
  func beginSession(_ context: TLSContext, now: MonotonicTime) throws(TLSError) {
    let wire = TLSWire(descriptor: socket.number, output: unsent)
    wire.beginTurn(bytes: Int(budget.bytesLeft))
    session = try TLSSession(context: context, wire: wire, now: now)
    judgesClient = context.clients != nil
    self.wire = wire
  }

  var hasSession: Bool { wire != nil }
  /// Lets a TLS 1.3 handshake end without a session ticket.
  func omitTicket() { session?.omitTicket() }

  /// Continues the handshake with the bytes that have arrived.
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

  /// Frees the session's record buffers, about 21 KiB, until its next read or write.
  func coolDown() { session?.releaseBuffers() }

  /// Nil without TLS.
  var tlsVersion: TLSVersion? { session?.protocolVersion }
  var group: TLSGroup? { session?.group }
  var isResumed: Bool { session?.isResumed ?? false }

  /// Whether the client's certificate is still accepted; true where it sent none.
  @inline(__always)
  func isClientTrusted(at now: MonotonicTime) -> Bool {
    !judgesClient || session?.isClientTrusted(at: now) ?? true
  }

  /// The subject of the client's certificate; nil where it sent none.
  var clientSubject: String? { session?.clientSubject }
}
