/// Parses field lines up to the empty line (RFC 9112 §5) as their bytes arrive, and keeps the
/// values of the few fields that matter to this server.
///
/// ```
/// lineStart ─► name ─► value ─► lineFeed ─► lineStart
///     └─ CR ─► lastLineFeed ─► done
/// ```
struct FieldSection {
  private enum Phase: UInt8 {
    case lineStart, name, value, lineFeed, lastLineFeed, done
  }

  private var phase = Phase.lineStart
  private var fieldsLeft: Int
  private var nameStart = 0
  private var colon = 0

  /// The offsets of the value of Host; nil if there is no such field.
  private(set) var host: Range<Int>?
  private(set) var framing = FramingFields()
  private(set) var hasConnectionClose = false
  private(set) var hasConnectionKeepAlive = false
  private(set) var expectsContinue = false
  private(set) var upgradesToWebSocket = false

  init(fieldsMax: Int) {
    fieldsLeft = fieldsMax
  }

  var isDone: Bool { phase == .done }

  /// Reads from `position` to the end of the section or of `bytes`, and moves `position` to the
  /// first byte that it has not read.
  mutating func read(_ bytes: Span<UInt8>, _ position: inout Int) throws(RequestError) {
    while position < bytes.count, phase != .done {
      // The phases fall through, so that a complete line takes one iteration.
      if phase == .lineStart { try readLineStart(bytes, &position) }
      if phase == .name { try readName(bytes, &position) }
      if phase == .value { try readValue(bytes, &position) }
      if position < bytes.count { try readLineFeed(bytes, &position) }
    }
  }

  @inline(__always)
  private mutating func readLineFeed(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    guard bytes[position] == UInt8(ascii: "\n") else { throw .bareCarriageReturn }
    if phase == .lineFeed {
      try handleField(bytes, name: nameStart..<colon, value: (colon &+ 1)..<(position &- 1))
    }
    position &+= 1
    phase = phase == .lineFeed ? .lineStart : .done
  }

  private mutating func readLineStart(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    let byte = bytes[position]
    if byte == UInt8(ascii: "\r") {
      position &+= 1
      phase = .lastLineFeed
      return
    }
    // Refuse white space at the start of a line. It marks a folded line, and is also forbidden
    // before the first field (RFC 9112 §2.2).
    guard !byte.isWhitespace else { throw .lineFolding }
    guard byte.isTokenByte else { throw .unexpected(byte, else: .malformedFieldName) }
    guard fieldsLeft > 0 else { throw .tooManyFields }
    fieldsLeft &-= 1
    nameStart = position
    phase = .name
  }

  private mutating func readName(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    position = bytes.endOfToken(from: position)
    guard position < bytes.count else { return }
    let byte = bytes[position]
    guard byte == UInt8(ascii: ":") else {
      throw byte.isWhitespace
        ? .whitespaceBeforeColon : .unexpected(byte, else: .malformedFieldName)
    }
    colon = position
    position &+= 1
    phase = .value
  }

  @inline(__always)
  private mutating func readValue(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    position = bytes.endOfFieldValue(from: position)
    guard position < bytes.count else { return }
    let byte = bytes[position]
    guard byte == UInt8(ascii: "\r") else { throw .unexpected(byte, else: .controlByte) }
    position &+= 1
    phase = .lineFeed
  }

  /// Keeps the value of a field that this server uses. It compares the name's length first, which
  /// rules out most other fields cheaply.
  private mutating func handleField(
    _ bytes: Span<UInt8>, name: Range<Int>, value: Range<Int>
  ) throws(RequestError) {
    switch name.count {
    case 4 where bytes.matchesIgnoringCase(name, "host"):
      guard host == nil else { throw .duplicateHost }
      let value = bytes.trimmingWhitespace(value)
      guard bytes.isHost(value) else { throw .invalidHost }
      host = value
    case 6 where bytes.matchesIgnoringCase(name, "expect"):
      let value = bytes.trimmingWhitespace(value)
      guard bytes.matchesIgnoringCase(value, "100-continue") else { throw .unknownExpectation }
      expectsContinue = true
    case 7 where bytes.matchesIgnoringCase(name, "upgrade"):
      upgradesToWebSocket = bytes.matchesIgnoringCase(bytes.trimmingWhitespace(value), "websocket")
    case 10 where bytes.matchesIgnoringCase(name, "connection"):
      handleConnectionOptions(bytes, value)
    case 14 where bytes.matchesIgnoringCase(name, "content-length"):
      try framing.addContentLength(bytes, bytes.trimmingWhitespace(value))
    case 17 where bytes.matchesIgnoringCase(name, "transfer-encoding"):
      try framing.addTransferEncoding(bytes, bytes.trimmingWhitespace(value))
    default:
      break
    }
  }

  /// Reads `close` and `keep-alive`. Other options name hop-by-hop fields, which this server
  /// ignores (RFC 9110 §7.6.1).
  private mutating func handleConnectionOptions(_ bytes: Span<UInt8>, _ value: Range<Int>) {
    var rest: Range<Int>? = value
    while let option = bytes.nextListElement(&rest) {
      if bytes.matchesIgnoringCase(option, "close") { hasConnectionClose = true }
      if bytes.matchesIgnoringCase(option, "keep-alive") { hasConnectionKeepAlive = true }
    }
  }
}

/// What the fields of one head say about its body. Anything that another server could interpret
/// differently is refused, because request smuggling depends on such differences (RFC 9112 §11.2).
struct FramingFields {
  private var contentLength: UInt64?
  private var hasTransferEncoding = false
  private var isChunked = false

  /// Reads the value of a Content-Length field: only digits, and at most one such field (RFC 9112
  /// §6.3 rule 5).
  mutating func addContentLength(_ bytes: Span<UInt8>, _ value: Range<Int>) throws(RequestError) {
    guard contentLength == nil else { throw .duplicateContentLength }
    guard !hasTransferEncoding else { throw .contentLengthAndTransferEncoding }
    guard !value.isEmpty else { throw .invalidContentLength }
    var length: UInt64 = 0
    for index in value {
      let byte = bytes[index]
      guard byte.isDigit else { throw .invalidContentLength }
      let (tens, overflow) = length.multipliedReportingOverflow(by: 10)
      let (sum, carry) = tens.addingReportingOverflow(UInt64(byte &- UInt8(ascii: "0")))
      guard !overflow, !carry else { throw .invalidContentLength }
      length = sum
    }
    contentLength = length
  }

  /// Reads the value of a Transfer-Encoding field. Only `chunked` is accepted, and only once in the
  /// whole head (RFC 9112 §6.1).
  mutating func addTransferEncoding(
    _ bytes: Span<UInt8>, _ value: Range<Int>
  ) throws(RequestError) {
    guard contentLength == nil else { throw .contentLengthAndTransferEncoding }
    hasTransferEncoding = true
    var rest: Range<Int>? = value
    while let coding = bytes.nextListElement(&rest) {
      // Nothing may follow `chunked`, not even another `chunked`, and it has no parameters.
      guard !coding.isEmpty, !isChunked else { throw .invalidTransferEncoding }
      if bytes.matchesIgnoringCase(coding, "chunked") {
        isChunked = true
        continue
      }
      let nameEnd = min(bytes.endOfToken(from: coding.lowerBound), coding.upperBound)
      let name = coding.lowerBound..<nameEnd
      let isName = nameEnd == coding.upperBound || bytes[nameEnd] == UInt8(ascii: ";")
      guard !name.isEmpty, isName, !bytes.matchesIgnoringCase(name, "chunked") else {
        throw .invalidTransferEncoding
      }
      throw .unknownTransferCoding
    }
  }

  /// Call this after all fields have been read.
  func framing(version: HTTPVersion) throws(RequestError) -> BodyFraming {
    if hasTransferEncoding {
      // HTTP/1.0 has no chunked encoding. An intermediary may have changed this request, so its
      // framing cannot be trusted (RFC 9112 §6.1).
      guard version == .http11 else { throw .invalidTransferEncoding }
      return .chunked
    }
    guard let contentLength, contentLength > 0 else { return .none }
    return .length(contentLength)
  }
}
