import Glibc

/// A client with one connection. It sends its bytes in the pieces that the script asks for, and
/// checks what it receives.
final class Client {
  /// Its number in this world. Every target that it requests contains it.
  let serial: Int
  let options: ConnectOptions
  /// Its socket; -1 after it is closed.
  private(set) var descriptor: Int32
  /// The socket's own address, as the server's log writes it.
  let address: String
  let session: ClientSession?
  var gate: Gate
  /// How many bytes may pass a closed gate.
  var plainAllowance = 0
  var wireAllowance = 0
  var readAllowance = 0

  /// Bytes to send that are not encrypted yet.
  private var plain = ByteQueue()
  /// Bytes to send, encrypted if the client uses TLS.
  private(set) var wire = ByteQueue()
  var checker: ResponseChecker

  /// The server's side of the connection; nil until the server has accepted it.
  var connection: ServerSide?
  var closeReason: String?
  /// How many requests the server had answered when it closed the connection.
  var requestsAnswered = 0
  /// How many milliseconds the server has waited for the client to read the last responses.
  var lingerMilliseconds: Int64 = 0
  /// How the server's byte stream ended; nil while it is open.
  private(set) var end: End?
  private(set) var hasFinishedWriting = false
  /// The client sent something other than requests. What it receives is only searched for targets
  /// of other clients.
  private(set) var hasSentGarbage = false
  /// The client did something that ordinary clients do not do, but its responses must still be
  /// correct.
  private(set) var hasSentUnusualRecords = false
  /// How many messages without data it sent after its handshake.
  private(set) var controlMessages = 0
  private var wasReset = false
  /// Bytes that it sent since the server had last read everything.
  var bytesInFlight = 0

  enum End: Equatable {
    case finished, reset, refused
  }

  init?(serial: Int, options: ConnectOptions, port: UInt16, ticket: Ticket?, world: World) {
    let receiveBytes = options.hasTinyWindow ? Socket.tinyBytes : nil
    guard
      let descriptor = Socket.connect(
        port: port, source: options.source, receiveBytes: receiveBytes)
    else { return nil }
    self.serial = serial
    self.options = options
    self.descriptor = descriptor
    let localPort = Socket.localPort(descriptor)
    address = "127.0.0.\(2 + options.source):\(localPort)"
    gate = options.gate
    session =
      options.speaksTLS ? ClientSession(world.fixtures, options, ticket: ticket) : nil
    checker = ResponseChecker(serial: serial)
    checker.hasPausedReading = options.gate.contains(.reading)
    wire.append(options.proxyHeader(port: localPort))
  }

  /// The client's socket is open.
  var isOpen: Bool { descriptor >= 0 }
  /// The connection has ended: nothing more can happen on it.
  var hasEnded: Bool { !isOpen || end != nil }
  var hasSomethingToSend: Bool { !wire.isEmpty || (!plain.isEmpty && !hasFinishedWriting) }
  /// The client has sent part of its next request.
  var hasSentPartialRequest: Bool {
    guard wire.isEmpty, checker.encoded < checker.expectations.count else { return false }
    let nextRequest = checker.expectations[checker.encoded]
    return nextRequest.start < plain.consumed
  }
  /// The client behaves like an ordinary one and is still connected.
  var isWellBehaved: Bool { !hasSentGarbage && isOpen && !hasSentUnusualRecords }

  // MARK: Sending

  /// Queues `count` requests at once, cycling through `kinds`.
  func queueRequests(_ kinds: [RequestKind], count: Int, size: UInt8, settings: Settings) {
    guard !hasFinishedWriting else { return }
    let writer = RequestWriter(settings: settings, isAdmin: options.target == .admin)
    var bytes: [UInt8] = []
    // Bodies may be long in this world. More than 2 MiB at once would not find anything new.
    for index in 0..<count where bytes.count < 1 << 21 {
      let number = checker.expectations.count
      var (expectation, isLast) = writer.write(
        kinds[index % kinds.count], serial: "c\(serial)-r\(number)", size: size, into: &bytes)
      expectation.start += plain.total
      expectation.headEnd += plain.total
      if options.target.isEncrypted, options.isPlain {
        // A plain request on a TLS port is refused before its method is read.
        expectation.outcome = .refused(400)
        expectation.isHead = false
        isLast = true
      }
      checker.expect(expectation, isLast: isLast)
    }
    plain.append(bytes)
  }

  /// Sends bytes below TLS, unchanged. An urgent byte is sent out of band: the server reads it in
  /// its position in the stream, or not at all.
  func sendRaw(_ bytes: [UInt8], isUrgent: Bool = false) {
    hasSentGarbage = true
    if isUrgent {
      for byte in bytes { Socket.sendUrgent(descriptor, byte) }
    } else {
      wire.append(bytes)
    }
  }

  func updateKeys(_ count: Int, requestsUpdate: Bool) {
    guard let session, session.isOpen, !options.isTLS12, !hasFinishedWriting else { return }
    hasSentUnusualRecords = true
    controlMessages += count
    session.updateKeys(count, requestsUpdate: requestsUpdate)
  }

  /// Sends records that OpenSSL would not send.
  func forge(_ kind: ForgedKind, _ count: Int) {
    guard let session, !hasFinishedWriting else { return }
    let forge = session.beginForging()
    guard let forge else { return }
    hasSentUnusualRecords = true
    if kind.isControlMessage { controlMessages += count }
    flush(session)
    if kind == .tinyData {
      // Sends the next bytes of the queue in records of one byte each.
      for byte in plain.front(min(count, plainBytesMax)) {
        wire.append(forge.record(.applicationData, [byte]))
        consumePlaintext(1)
        checker.noteEncoded(upTo: plain.consumed) { _ in wire.total }
      }
    } else {
      wire.append(kind.records(count, by: forge))
    }
  }

  func renegotiate() {
    guard let session, session.isOpen, !hasFinishedWriting else { return }
    hasSentGarbage = true
    session.renegotiate()
  }

  /// Moves bytes on as far as the gates allow: into TLS, to the wire queue, to the kernel.
  func pump(_ world: World) throws(Violation) {
    guard isOpen else { return }
    if let session, !session.isOpen, end == nil { try continueHandshake(session) }
    if let session { encrypt(with: session) } else { copyToWire() }
    let before = wire.consumed
    var limit = gate.contains(.wire) ? wireAllowance : .max
    sending: while !wire.isEmpty, limit > 0 {
      switch Socket.send(descriptor, wire.front(limit)) {
      case .bytes(let count):
        wire.drop(count)
        limit -= count
        if gate.contains(.wire) { wireAllowance -= count }
      case .failed:
        // The kernel reports a reset only once, here or in a read.
        wasReset = true
        break sending
      case .wouldBlock, .end: break sending
      }
    }
    if wire.consumed > before {
      checker.noteSent(
        upTo: wire.consumed, generation: world.generation, tooLate: connection?.isEnding ?? false)
      world.noteTraffic(self, bytes: wire.consumed - before)
    }
  }

  /// How many bytes the plaintext gate lets through now.
  private var plainBytesMax: Int { gate.contains(.plain) ? plainAllowance : .max }

  private func encrypt(with session: ClientSession) {
    // One record at a time, so that the server can process a record before the next one is sent.
    while session.isOpen, !plain.isEmpty, !hasFinishedWriting {
      let piece = plain.front(min(plainBytesMax, 16_384))
      if piece.isEmpty { break }
      session.write(piece)
      consumePlaintext(piece.count)
      flush(session)
      checker.noteEncoded(upTo: plain.consumed) { _ in wire.total }
    }
    flush(session)
  }

  private func flush(_ session: ClientSession) {
    var output: [UInt8] = []
    session.takeOutput(into: &output)
    wire.append(output)
  }

  private func copyToWire() {
    let piece = plain.front(plainBytesMax)
    if piece.isEmpty { return }
    let offset = wire.total - plain.consumed
    wire.append(Array(piece))
    consumePlaintext(piece.count)
    checker.noteEncoded(upTo: plain.consumed) { $0 + offset }
  }

  private func consumePlaintext(_ count: Int) {
    plain.drop(count)
    if gate.contains(.plain) { plainAllowance -= count }
  }

  // MARK: Receiving

  /// Reads what has arrived, as far as the reading gate allows.
  func receive(_ world: World) throws(Violation) {
    guard isOpen, end == nil else { return }
    while true {
      let limit = gate.contains(.reading) ? readAllowance : world.scratch.count
      guard limit > 0 else { return }
      switch Socket.receive(descriptor, into: &world.scratch, atMost: limit) {
      case .bytes(let count):
        if gate.contains(.reading) { readAllowance -= count }
        world.bytesMoved += count
        try handleWireBytes(world.scratch[..<count], world)
        if end != nil { return }
        // A short read means that the socket is empty.
        if count < limit { return }
      case .wouldBlock: return
      case .end:
        end = wasReset ? .reset : .finished
        return
      case .failed:
        end = .reset
        return
      }
    }
  }

  private func handleWireBytes(_ bytes: ArraySlice<UInt8>, _ world: World) throws(Violation) {
    guard let session else {
      try handlePlaintext(bytes, world)
      return
    }
    session.receive(bytes)
    if !session.isOpen { try continueHandshake(session) }
    while session.isOpen {
      switch session.read(into: &world.plaintext) {
      case .bytes(let count):
        try handlePlaintext(world.plaintext[..<count], world)
        world.keepTicket(of: self)
      case .wouldBlock, .closed:
        try pump(world)
        return
      case .refused:
        end = .refused
        return
      case .broken(let reason):
        try fail(reason)
        return
      }
    }
  }

  private func handlePlaintext(_ bytes: ArraySlice<UInt8>, _ world: World) throws(Violation) {
    if hasSentGarbage {
      try checker.checkForLeakedTargets(bytes)
    } else {
      try checker.receive(bytes, world)
    }
  }

  private func continueHandshake(_ session: ClientSession) throws(Violation) {
    switch session.handshake() {
    case .bytes, .wouldBlock, .closed: break
    case .refused: end = .refused
    case .broken(let reason): try fail(reason)
    }
  }

  private func fail(_ reason: String) throws(Violation) {
    end = .refused
    if hasSentGarbage { return }
    throw Violation(
      "a client receives valid TLS records", "client c\(serial) reports: \(reason)")
  }

  // MARK: Ending

  func halfClose() {
    guard isOpen, !hasFinishedWriting else { return }
    hasFinishedWriting = true
    shutdown(descriptor, Int32(SHUT_WR))
  }

  func closeNotify() {
    guard let session, isOpen, !hasFinishedWriting else { return }
    hasFinishedWriting = true
    session.closeNotify()
  }

  func close() {
    guard isOpen else { return }
    Glibc.close(descriptor)
    descriptor = -1
  }

  func reset() {
    guard isOpen else { return }
    Socket.reset(descriptor)
    descriptor = -1
  }
}
