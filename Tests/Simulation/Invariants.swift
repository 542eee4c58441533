extension Client {
  /// Bytes that the client sent and the server has not read; nil if one of the two sockets is
  /// closed.
  var backlog: Int? {
    guard isOpen, let descriptor = connection?.descriptor else { return nil }
    return Socket.unsent(self.descriptor) + Socket.unread(descriptor)
  }
}

extension World {
  /// Scanning the buffer pool's 256 KiB is too slow for every iteration of a debug build.
  private var shouldCheckBuffers: Bool {
    #if DEBUG
      iterations % 16 == 0
    #else
      true
    #endif
  }

  /// Checks that take little time and must hold between any two iterations.
  func checkCounts(hasSeenPublication: Bool) throws(Violation) {
    if shouldCheckBuffers, let fault = probe.bufferFault {
      throw Violation("a buffer with bytes in it belongs to one connection", fault)
    }
    if probe.hasDuplicateInRunQueue {
      throw Violation("an iteration stays within its budget", "a connection is in the queue twice")
    }
    let openConnections = probe.openConnections
    func checkEqual(_ what: String, _ count: Int, _ expected: Int) throws(Violation) {
      if count == expected { return }
      throw Violation(
        "counters match the connections", "\(what): \(count) instead of \(expected)")
    }
    try checkEqual("connections_active", probe.countedActive, openConnections)
    try checkEqual(
      "accepted less closed", probe.countedAccepted - probe.countedClosed, openConnections)
    try checkEqual("closes logged", closed, probe.countedClosed)
    try checkEqual("connection slots in use", probe.slotsInUse, openConnections)
    try checkEqual("holds in use", probe.holdsInUse, probe.held)
    try checkEqual("requests_held", probe.countedHeld, probe.held)
    try checkEqual("internal_errors", probe.countedFaults, 0)
    if probe.deadlines != openConnections {
      throw Violation(
        "every connection has one deadline",
        "\(probe.deadlines) deadlines, \(openConnections) connections")
    }
    if hasSeenPublication, let node = nodes[generation], probe.held > probe.pendingRetries {
      throw Violation(
        "a publication reaches every held request",
        "\(probe.held) are held though node \(node) is active")
    }
  }

  /// Bytes from clients are still in flight, or have arrived and are unread.
  var hasBytesInFlight: Bool {
    probe.hasBytesToRead || all.contains { $0.isOpen && Socket.unacknowledged($0.descriptor) > 0 }
  }

  /// Checks every open connection.
  func checkConnections() throws(Violation) {
    if let inconsistency = probe.inconsistency() {
      throw Violation("counters match the connections", inconsistency)
    }
  }

  /// Checks a connection that was closed.
  ///
  /// - Parameter longestIdle: the connection that had been idle for longest before this iteration.
  func checkClose(
    _ client: Client, _ close: CloseRecorder.Close, _ longestIdle: LongestIdle?
  ) throws(Violation) {
    if close.reason == "reclaimed", close.requests > 0, let longestIdle, longestIdle.isUntouched {
      throw Violation(
        "the connection idle for longest is evicted first",
        "\(client) was closed before \(longestIdle.address)")
    }
    if client.hasSentGarbage { return }
    let countedTooMany = close.requests > client.checker.expectations.count
    let countedTooFew = close.requests < client.checker.served
    if countedTooMany || countedTooFew {
      throw Violation(
        "counters match the connections",
        "\(client); the server counted \(close.requests) requests")
    }
    let isFault: Bool
    switch close.reason {
    case "tls_flood": isFault = client.controlMessages <= 12
    case "overflow", "tls_error": isFault = !client.hasSentUnusualRecords
    case "shutdown":
      // A drain must wait for a partly sent request, unless the client has half-closed, or the
      // connection has had its last response. The client may not have read that response yet.
      let limit = settings.requestsPerConnectionMax
      let isAtRequestLimit = limit > 0 && close.requests >= limit
      isFault =
        client.isWellBehaved && client.hasSentPartialRequest && client.checker.isKnownToStayOpen
        && !client.hasFinishedWriting && !isAtRequestLimit
    default: isFault = false
    }
    if isFault { throw Violation("a correct client is served", "\(client)") }
  }

  /// Checks a client's responses. Call this when no bytes move any more and a node is active.
  func checkResponses(_ client: Client) throws(Violation) {
    try checkFlood(client)
    let hasBadProxyHeader = client.options.target.isProxied && !client.options.proxy.isValid
    guard client.isWellBehaved, !hasBadProxyHeader else { return }
    let checker = client.checker
    if let reason = client.closeReason {
      try checkDelivery(to: client, closeReason: reason)
      guard client.end == .finished else { return }
      let mayTruncate = reason == "write_timeout" || reason == "shutdown_timeout"
      if checker.hasPartialResponse, !mayTruncate {
        throw Violation(
          "every response arrives complete", "\(client.address), close reason \(reason)")
      }
      guard Self.orderlyCloseReasons.contains(reason) else { return }
    } else {
      guard client.end == nil, client.connection?.isOpen == true else { return }
      // The server must have read what its kernel has received, but not what is still in flight.
      guard !client.hasSomethingToSend, Socket.unacknowledged(client.descriptor) == 0 else {
        return
      }
    }
    if checker.awaitsResponse {
      throw Violation(
        "every request is answered",
        "\(client.address) (\(client.options)) sent \(checker.sent), received \(checker.answered), "
          + "in \(client.connection?.phase ?? "-"), close reason \(client.closeReason ?? "-")")
    }
  }

  /// After a close for one of these reasons, every request must have its response.
  private static let orderlyCloseReasons = ["eof", "keepalive", "answered"]

  /// Checks that the close lost no response, even if the client kept sending after the last one.
  private func checkDelivery(to client: Client, closeReason reason: String) throws(Violation) {
    let mustDeliver: Bool
    switch reason {
    case "shutdown": mustDeliver = true
    case "shutdown_timeout":
      // A few responses fit in the kernel's buffers, so they survive a forced close.
      mustDeliver = client.requestsAnswered <= 3 && !client.options.hasTinyWindow
    default: mustDeliver = Self.orderlyCloseReasons.contains(reason)
    }
    let hasLingerExpired = client.lingerMilliseconds >= 10_000
    guard mustDeliver, client.end != nil, !hasLingerExpired else { return }
    if client.checker.served < client.requestsAnswered {
      throw Violation(
        "a client receives every response that the server sent",
        "\(client) received \(client.checker.served) of \(client.requestsAnswered) responses")
    }
  }

  /// Checks that the server closes a connection that keeps sending messages without data.
  private func checkFlood(_ client: Client) throws(Violation) {
    guard client.controlMessages > 130, client.isOpen, !client.hasSomethingToSend,
      client.end == nil, client.checker.expectsMore, client.backlog == 0
    else { return }
    throw Violation(
      "the server ends a flood of messages without data",
      "\(client) sent \(client.controlMessages) of them")
  }
}
