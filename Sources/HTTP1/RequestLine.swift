/// Parses a request line (RFC 9112 §3) as its bytes arrive.
///
/// ```
/// start ─► leadingLineFeed ─► method ─► targetStart ─► target ─► version ─► done
///   └──────── no CR ────────────┘                        └─ CR ─► missingVersion ─► 505
/// ```
struct RequestLine {
  private enum Phase: UInt8 {
    case start, leadingLineFeed, method, targetStart, target, missingVersion, version, done
  }

  private var phase = Phase.start
  private var partStart = 0
  /// The offset of the first `?` in the request target; nil if there is none.
  private var query: Int?
  private var nonASCIICount = 0

  private(set) var method: Method?
  private(set) var methodRange = 0..<0
  private(set) var target = RequestTarget(range: 0..<0, needsSlash: false, pathEnd: 0)
  private(set) var version = HTTPVersion.http11

  var isDone: Bool { phase == .done }

  /// True if a byte of the line itself has been read, not only an empty line before it.
  ///
  /// - Parameter position: the offset up to which the bytes were read.
  func hasBegun(_ position: Int) -> Bool {
    switch phase {
    case .start, .leadingLineFeed: false
    case .method: position > partStart
    default: true
    }
  }

  /// Reads from `position` to the end of the line or of `bytes`, and moves `position` to the first
  /// byte that it has not read.
  mutating func read(_ bytes: Span<UInt8>, _ position: inout Int) throws(RequestError) {
    while position < bytes.count, phase != .done {
      switch phase {
      case .start: try readStart(bytes, &position)
      case .leadingLineFeed: try readLeadingLineFeed(bytes, &position)
      case .method: try readMethod(bytes, &position)
      case .targetStart: try readTargetStart(bytes, position)
      case .target: try readTarget(bytes, &position)
      case .missingVersion:
        // `GET /path` without a version is HTTP/0.9.
        throw bytes[position] == UInt8(ascii: "\n") ? .unsupportedVersion : .bareCarriageReturn
      case .version: try readVersion(bytes, &position)
      case .done: return
      }
    }
  }

  /// Skips one empty line before the request line (RFC 9112 §2.2). A second one is a malformed
  /// method.
  private mutating func readStart(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    guard bytes[position] == UInt8(ascii: "\r") else {
      begin(.method, at: position)
      return
    }
    position &+= 1
    phase = .leadingLineFeed
  }

  private mutating func readLeadingLineFeed(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    guard bytes[position] == UInt8(ascii: "\n") else { throw .bareCarriageReturn }
    position &+= 1
    begin(.method, at: position)
  }

  private mutating func readMethod(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    position = bytes.endOfToken(from: position)
    guard position < bytes.count else { return }
    guard bytes[position] == UInt8(ascii: " "), position > partStart else {
      throw .unexpected(bytes[position], else: .malformedMethod)
    }
    methodRange = partStart..<position
    let token = Method(bytes, methodRange)
    method = token
    // CONNECT is refused because it has no path, and TRACE because it would echo credentials to the
    // client (RFC 9110 §9.3.6, §9.3.8).
    guard token != .connect, token != .trace else { throw .methodNotAllowed }
    position &+= 1
    begin(.targetStart, at: position)
  }

  /// Recognises the request target's form by its first byte, and refuses unsupported forms at once.
  private mutating func readTargetStart(
    _ bytes: Span<UInt8>, _ position: Int
  ) throws(RequestError) {
    switch bytes[position] {
    case UInt8(ascii: "/"), UInt8(ascii: "h"), UInt8(ascii: "H"):
      begin(.target, at: position)
    case UInt8(ascii: "*") where method == .options:
      throw .asteriskTarget
    case UInt8(ascii: "*") where bytes.matches(methodRange, "PRI"):
      // The preface of HTTP/2 (RFC 9113 §3.4).
      throw .unsupportedVersion
    case let byte:
      throw .unexpected(byte, else: .malformedTarget)
    }
  }

  private mutating func readTarget(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    position = bytes.endOfTargetPart(from: position)
    guard position < bytes.count else { return }
    let end = position
    position &+= 1
    switch bytes[end] {
    case UInt8(ascii: "?"):
      if query == nil { query = end }
    case UInt8(ascii: " "):
      target = try RequestTarget(bytes, partStart..<end, query: query)
      target.nonASCIICount = nonASCIICount
      begin(.version, at: position)
    case UInt8(ascii: "\r"):
      phase = .missingVersion
    case UInt8(ascii: "#"):
      throw .targetFragment
    case 0x80...:
      nonASCIICount &+= 1
    case let byte:
      throw .unexpected(byte, else: .targetByte)
    }
  }

  /// Reads `HTTP/1.`, a digit and CRLF (RFC 9112 §2.3). The usual case, all bytes of `HTTP/1.1`, is
  /// compared at once; everything else is read byte by byte.
  private mutating func readVersion(
    _ bytes: Span<UInt8>, _ position: inout Int
  ) throws(RequestError) {
    let usual: StaticString = "HTTP/1.1\r\n"
    let usualEnd = partStart &+ usual.utf8CodeUnitCount
    if position == partStart, usualEnd <= bytes.count, bytes.matches(partStart..<usualEnd, usual) {
      position = usualEnd
      phase = .done
      return
    }
    let byte = bytes[position]
    switch (position &- partStart, byte) {
    case (0, UInt8(ascii: "H")), (1, UInt8(ascii: "T")), (2, UInt8(ascii: "T")),
      (3, UInt8(ascii: "P")), (4, UInt8(ascii: "/")), (5, UInt8(ascii: "1")),
      (6, UInt8(ascii: ".")), (8, UInt8(ascii: "\r")):
      break
    case (5, _) where byte.isDigit:
      throw .unsupportedVersion
    case (7, _) where byte.isDigit:
      version = byte == UInt8(ascii: "0") ? .http10 : .http11
    case (9, UInt8(ascii: "\n")):
      phase = .done
    case (9, _):
      throw .bareCarriageReturn
    default:
      throw .unexpected(byte, else: .malformedVersion)
    }
    position &+= 1
  }

  private mutating func begin(_ next: Phase, at position: Int) {
    phase = next
    partStart = position
  }
}
