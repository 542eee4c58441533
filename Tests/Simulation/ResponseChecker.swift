/// Compares a client's requests with the responses that it receives. The client may only receive
/// responses to its own requests, in order, and each must be correct.
struct ResponseChecker {
  let serial: Int
  private(set) var expectations: [Expectation] = []
  /// How many request heads have reached the wire queue, encrypted if the client uses TLS.
  private(set) var encoded = 0
  /// How many request heads the kernel has accepted.
  private(set) var sent = 0
  private(set) var answered = 0
  /// Requests after this many must not be answered.
  private(set) var responsesMax = Int.max
  /// Requests after this many need not be answered.
  private var requiredMax = Int.max
  /// The last response said `Connection: close`.
  private(set) var isClosed = false
  /// The last iteration in which the client had more in flight than fits in a time slice.
  var busyUntil = 0
  /// The client has delayed its reading at least once.
  var hasPausedReading = false
  private var reader = ResponseReader()
  /// Responses from a responder. Errors that the frontend writes itself do not count as requests.
  private(set) var served = 0

  init(serial: Int) {
    self.serial = serial
  }

  /// How many requests were sent with a complete head and still need a response.
  var outstanding: Int {
    if isClosed { return 0 }
    let required = min(sent, responsesMax, requiredMax)
    return max(0, required - answered)
  }
  /// A response is missing or incomplete.
  var awaitsResponse: Bool { outstanding > 0 || hasPartialResponse }
  /// No request and no response has ended the connection yet.
  var expectsMore: Bool { !isClosed && responsesMax == .max }
  /// The client has received everything so far, and none of it ended the connection.
  var isKnownToStayOpen: Bool { expectsMore && !hasPausedReading }
  var hasPartialResponse: Bool { reader.hasUnparsedBytes }

  /// The server has closed the connection and does not see what the client sends from now on.
  mutating func noteClosed() { requiredMax = min(requiredMax, sent) }

  mutating func expect(_ expectation: Expectation, isLast: Bool) {
    expectations.append(expectation)
    if isLast { responsesMax = min(responsesMax, expectations.count) }
  }

  /// - Parameter wireEnd: converts an offset in the plain text to the offset on the wire.
  mutating func noteEncoded(upTo plainEnd: Int, wireEnd: (Int) -> Int) {
    while encoded < expectations.count, expectations[encoded].headEnd <= plainEnd {
      expectations[encoded].wireEnd = wireEnd(expectations[encoded].headEnd)
      encoded += 1
    }
  }

  /// - Parameter tooLate: the server has already decided to end the connection.
  mutating func noteSent(upTo wireEnd: Int, generation: Int, tooLate: Bool) {
    while sent < encoded, let end = expectations[sent].wireEnd, end <= wireEnd {
      expectations[sent].generation = generation
      expectations[sent].cameTooLate = tooLate
      if tooLate { requiredMax = min(requiredMax, sent) }
      sent += 1
    }
  }

  // MARK: Responses

  mutating func receive(_ bytes: ArraySlice<UInt8>, _ world: World) throws(Violation) {
    if isClosed { throw unexpectedBytes("bytes after the last response", bytes) }
    reader.append(bytes)
    while reader.hasUnparsedBytes {
      let expected = answered < expectations.count ? expectations[answered] : nil
      guard let response = try reader.next(isHead: expected?.isHead ?? false) else { return }
      try check(response, expected, world)
      answered += 1
      if response.hasConnectionClose {
        isClosed = true
        if reader.hasUnparsedBytes { throw unexpectedBytes("bytes after the last response", bytes) }
      }
    }
  }

  /// Checks a client that has sent invalid bytes. Only one thing is certain: no response may
  /// contain the target of another client.
  func checkForLeakedTargets(_ bytes: ArraySlice<UInt8>) throws(Violation) {
    let own = Array("\(serial)-".utf8)
    let mark = Array("/v1/c".utf8)
    var index = bytes.startIndex
    while index + mark.count + own.count <= bytes.endIndex {
      defer { index += 1 }
      guard bytes[index] == mark[0], bytes[index...].starts(with: mark) else { continue }
      let number = bytes[(index + mark.count)...]
      if !number.starts(with: own) { throw unexpectedBytes("the target of another client", number) }
    }
  }

  private func unexpectedBytes(_ what: String, _ bytes: ArraySlice<UInt8>) -> Violation {
    Violation(
      "a client receives only its own responses",
      "c\(serial), \(answered) answered: \(what): "
        + String(decoding: bytes.prefix(300), as: UTF8.self))
  }

  private mutating func check(
    _ response: ReceivedResponse, _ expected: Expectation?, _ world: World
  ) throws(Violation) {
    func mismatch(_ what: String) -> Violation {
      let location = String(decoding: (response.location ?? []).prefix(100), as: UTF8.self)
      return Violation(
        "a client receives only its own responses",
        "c\(serial), response \(answered) of \(sent): \(what); "
          + "received \(response.status) \(location); expected \(expected?.summary ?? "-")")
    }
    if response.status == 408 {
      guard response.hasConnectionClose else { throw mismatch("a 408 must close the connection") }
      let mayBeLate =
        world.iterations <= busyUntil || hasPausedReading || arrivesInPieces(expected, world)
      if let expected, expected.wasSentInTime, !mayBeLate {
        throw mismatch("408, although the head had arrived")
      }
      return
    }
    guard let expected, answered < responsesMax else {
      throw mismatch("a response without a request")
    }
    if case .refused(let status) = expected.outcome {
      guard response.status == status, response.hasConnectionClose else {
        throw mismatch("the wrong error")
      }
      return
    }
    guard let generation = expected.generation else {
      throw mismatch("answered before the request was sent")
    }
    guard isCorrect(response, expected, world.nodes[generation...], world) else {
      throw mismatch("a wrong response")
    }
    served += 1
    let limit = world.settings.requestsPerConnectionMax
    let isAtRequestLimit = limit > 0 && served >= limit
    let mustClose = !expected.keepsAlive || isAtRequestLimit
    let mayClose =
      world.isDraining || world.mayBeSaturated || mayEndAHold(response, expected, world.settings)
    guard response.hasConnectionClose == mustClose || (response.hasConnectionClose && mayClose)
    else {
      throw mismatch(mustClose ? "the connection must close" : "the connection must not close")
    }
  }

  /// Whether this can be the response at the end of a hold, which closes its connection.
  private func mayEndAHold(
    _ response: ReceivedResponse, _ expected: Expectation, _ settings: Settings
  ) -> Bool {
    if case .health = expected.outcome { return false }
    return response.status == 503 && settings.holdSeconds > 0 && settings.heldMax > 0
  }

  /// With a small receive buffer, a long head arrives in pieces, and the kernel's timers decide
  /// when.
  private func arrivesInPieces(_ expected: Expectation?, _ world: World) -> Bool {
    guard let expected, let window = world.settings.receiveBytes else { return false }
    return expected.headEnd - expected.start > Int(window) / 4
  }

  /// Whether the response is correct for one of `nodes`, where nil stands for no active node.
  private func isCorrect(
    _ response: ReceivedResponse, _ expected: Expectation, _ nodes: ArraySlice<UInt8?>,
    _ world: World
  ) -> Bool {
    let hasNode = nodes.contains { $0 != nil }
    let hasNone = nodes.contains(nil)
    switch (expected.outcome, response.status) {
    case (.redirect, 307): return redirects(response, expected, nodes)
    case (.redirect, 503): return hasNone && response.location == nil
    case (.loop(let node), 307):
      return redirects(response, expected, nodes.filter { $0 != node }[...])
    case (.loop, 503): return hasNone
    case (.loop(let node), 508): return nodes.contains(node)
    case (.health, 200): return hasNode || world.settings.healthGraceSeconds > 0
    case (.health, 503): return hasNone || world.isDraining
    case (.healthRefused, 405): return true
    case (.echo, 200):
      return expected.isHead || response.body == EchoResponder.body(expected.target)
    default: return false
    }
  }

  private func redirects(
    _ response: ReceivedResponse, _ expected: Expectation, _ nodes: ArraySlice<UInt8?>
  ) -> Bool {
    guard let location = response.location, response.body.isEmpty else { return false }
    return nodes.contains { node in
      guard let node else { return false }
      let origin = "https://node-\(node).example:8200".utf8
      return location == Array(origin) + expected.target
    }
  }
}
