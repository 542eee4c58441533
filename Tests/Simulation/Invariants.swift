/// Remembers how much the server had read and answered for a client before a turn, so that the
/// turn's work can be measured.
struct Budget {
  let client: Client
  private let taken: Int
  private let requests: Int

  /// Nil if the server has no open connection for the client.
  init?(_ client: Client) {
    guard let side = client.connection, let taken = side.bytesTaken else { return nil }
    self.client = client
    self.taken = taken
    requests = side.requests
  }

  /// Checks that the turn stayed within its budget. Connections that closed in the turn are not
  /// checked.
  ///
  /// - Parameter turns: how many turns the connection may have had.
  func check(_ probe: WorkerProbe, turns: Int) throws(Violation) {
    guard let side = client.connection, let takenNow = side.bytesTaken else { return }
    let most = probe.turnBytesMax * turns
    if takenNow - taken > most {
      throw Violation(
        "a turn stays within its budget",
        "\(client.address): \(takenNow - taken) bytes in a turn, at most \(most)")
    }
    let requestsMax = probe.turnRequestsMax * turns
    if side.requests - requests > requestsMax {
      throw Violation(
        "a turn stays within its budget",
        "\(client.address): \(side.requests - requests) requests in a turn, at most "
          + "\(requestsMax)")
    }
  }
}

extension Client {
  /// Bytes that the client sent and the server has not read; nil if one of the two sockets is
  /// closed.
  var backlog: Int? {
    guard isOpen, let descriptor = connection?.descriptor else { return nil }
    return Socket.unsent(self.descriptor) + Socket.unread(descriptor)
  }

  /// The server has read everything that the client sent.
  var hasArrived: Bool {
    guard let backlog else { return connection != nil }
    if backlog == 0 { onItsWay = 0 }
    return backlog == 0
  }
}

extension World {
  /// In an optimized build it takes little time to check the 256 KiB of the buffer pool.
  private var looksAtBuffers: Bool {
    #if DEBUG
      turns % 16 == 0
    #else
      true
    #endif
  }

  /// Checks that take little time and must hold between any two turns.
  func checkCounts(hasHadNode: Bool) throws(Violation) {
    if looksAtBuffers, let fault = probe.bufferFault {
      throw Violation("a buffer with bytes in it belongs to one connection", fault)
    }
    if probe.isSomebodyQueuedTwice {
      throw Violation("a turn stays within its budget", "a connection is in the queue twice")
    }
    let living = probe.living
    func agree(_ what: String, _ count: Int, _ expected: Int) throws(Violation) {
      if count == expected { return }
      throw Violation(
        "counters match the connections", "\(what): \(count) instead of \(expected)")
    }
    try agree("connections_active", probe.countedActive, living)
    try agree("accepted less closed", probe.countedAccepted - probe.countedClosed, living)
    try agree("closes logged", closed, probe.countedClosed)
    try agree("places taken", probe.placesTaken, living)
    try agree("holds taken", probe.holdsTaken, probe.held)
    try agree("requests_held", probe.countedHeld, probe.held)
    try agree("internal_errors", probe.countedFaults, 0)
    if probe.deadlines != living {
      throw Violation(
        "every connection has one deadline", "\(probe.deadlines) deadlines, \(living) connections")
    }
    if hasHadNode, nodes[generation] != nil, probe.held > probe.stillToBeAsked {
      throw Violation(
        "a publication reaches every held request",
        "\(probe.held) are held though node \(nodes[generation] ?? 0) is active")
    }
  }

  /// Bytes from clients are still on their way, or have arrived and are unread.
  var isSomethingUnderWay: Bool {
    probe.hasBytesToRead || all.contains { $0.isOpen && Socket.untaken($0.descriptor) > 0 }
  }

  /// Checks every open connection.
  func checkConnections() throws(Violation) {
    if let disagreement = probe.disagreement() {
      throw Violation("counters match the connections", disagreement)
    }
  }

  /// Checks a connection that was closed.
  ///
  /// - Parameter longestIdle: the connection that had been idle for longest before this turn.
  func checkClose(
    _ client: Client, _ close: CloseRecorder.Close, _ longestIdle: LongestIdle?
  ) throws(Violation) {
    if close.reason == "reclaimed", close.requests > 0, let longestIdle, longestIdle.isUntouched {
      throw Violation(
        "the connection idle for longest is closed first to make room",
        "\(client) was closed before \(longestIdle.address)")
    }
    if client.isGarbled { return }
    if close.requests > client.hearing.expectations.count || close.requests < client.hearing.served
    {
      throw Violation(
        "counters match the connections",
        "\(client); the server counted \(close.requests) requests")
    }
    let isFault: Bool
    switch close.reason {
    case "tls_flood": isFault = client.idleMessages <= 12
    case "overflow", "tls_error": isFault = !client.isOdd
    case "shutdown":
      // The server closes at once where the client has finished, and the client hears it later.
      isFault =
        client.isHonest && client.hasBegun && client.hearing.hasHeardNoEnd
        && !client.hasFinishedWriting
    default: isFault = false
    }
    if isFault { throw Violation("a correct client is served", "\(client)") }
  }

  /// Checks a client's answers. Call this when no bytes move any more and a node is active.
  func checkAnswered(_ client: Client) throws(Violation) {
    let hearing = client.hearing
    try checkFlood(client)
    guard client.isHonest, client.options.proxy.isValid || !client.options.target.isProxied else {
      return
    }
    // While a connection is open, and after these close reasons, every request must have its
    // answer.
    let mustAnswer = ["eof", "keepalive", "answered"]
    if let reason = client.closeReason {
      // The client may send more after the server's last answer. That must not destroy answers that
      // were sent before. The server waits ten seconds for the client to take them.
      // Where a stop cuts a connection, a few answers have left nevertheless: the kernel has room
      // for them.
      let isRoomy = client.requestsAnswered <= 3 && !client.options.hasTinyWindow
      let hasLeft = reason == "shutdown_timeout" && isRoomy
      if mustAnswer.contains(reason) || reason == "shutdown" || hasLeft, client.end != nil,
        client.lingered < 10_000, hearing.served < client.requestsAnswered
      {
        throw Violation(
          "a client receives every answer that the server sent",
          "\(client) received \(hearing.served) of \(client.requestsAnswered) answers")
      }
      guard client.end == .finished else { return }
      if hearing.isInsideAnswer, reason != "write_timeout", reason != "shutdown_timeout" {
        throw Violation(
          "every answer arrives complete", "\(client.address), close reason \(reason)")
      }
      guard mustAnswer.contains(reason) else { return }
    } else {
      guard client.end == nil, client.connection?.isLiving == true else { return }
      // The server must have read what its kernel has received, but not what is still on its way.
      guard !client.hasSomethingToSend, Socket.untaken(client.descriptor) == 0 else { return }
    }
    if hearing.owed > 0 || hearing.isInsideAnswer {
      throw Violation(
        "every request is answered",
        "\(client.address) (\(client.options)) sent \(hearing.sent), received \(hearing.answered), "
          + "in \(client.connection?.phase ?? "-"), close reason \(client.closeReason ?? "-")")
    }
  }

  /// Checks that the server closes a connection that keeps sending messages without data.
  private func checkFlood(_ client: Client) throws(Violation) {
    guard client.idleMessages > 130, client.isOpen, !client.hasSomethingToSend,
      client.end == nil, client.hearing.expectsMore, client.backlog == 0
    else { return }
    throw Violation(
      "the server ends a flood of messages without data",
      "\(client) sent \(client.idleMessages) of them")
  }
}
