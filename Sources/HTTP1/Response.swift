/// A response with a body. Every response except a redirect has a body.
package struct Response: Sendable {
  package let status: Int
  package let contentType: StaticString
  /// Additional field lines of this response, each with its CRLF.
  package let fields: StaticString
  package let body: [UInt8]

  package init(
    status: Int, contentType: StaticString = "application/json", fields: StaticString = "",
    body: [UInt8]
  ) {
    self.status = status
    self.contentType = contentType
    self.fields = fields
    self.body = body
  }
}

extension OutputSpan<UInt8> {
  /// Appends the whole response, but no body if the request was HEAD (RFC 9110 §9.3.2).
  ///
  /// - Parameter server: the value of the `Server` field.
  @discardableResult
  package mutating func append(
    _ response: Response, server: Span<UInt8>, context: ResponseContext
  ) -> ResponderOutcome {
    // Responses to HTTP/1.0 requests have version 1.1 too (RFC 9112 §2.3).
    append("HTTP/1.1 ")
    append(decimal: response.status)
    append(" ")
    append(reasonPhrase(for: response.status))
    append("\r\nDate: ")
    append(context.date)
    append("\r\nServer: ")
    append(contentsOf: server)
    append("\r\nCache-Control: no-store\r\nContent-Type: ")
    append(response.contentType)
    append("\r\nContent-Length: ")
    append(decimal: response.body.count)
    append("\r\n")
    append(response.fields)
    appendEndOfHead(context)
    if context.isHead {
      return .responded(status: response.status, unsentBytes: response.body.count)
    }
    append(contentsOf: response.body.span)
    return .responded(status: response.status)
  }

  /// Appends the `Connection` field and the empty line. The field is left out only if an HTTP/1.1
  /// connection stays open (RFC 9112 §9.3).
  @inline(__always)
  package mutating func appendEndOfHead(_ context: ResponseContext) {
    switch (context.keepsAlive, context.version) {
    case (false, _): append("Connection: close\r\n\r\n")
    case (true, .http10): append("Connection: keep-alive\r\n\r\n")
    case (true, .http11): append("\r\n")
    }
  }

  /// Appends a request's path and query as part of a URL: unchanged, except that non-ASCII bytes
  /// are percent-encoded.
  @inline(__always)
  package mutating func append(_ target: RequestTarget, in bytes: Span<UInt8>) {
    if target.needsSlash { append("/") }
    let text = bytes.extracting(target.range)
    if target.nonASCIICount == 0 { append(contentsOf: text) } else { append(encoding: text) }
  }

  private mutating func append(encoding text: Span<UInt8>) {
    func digit(_ value: UInt8) -> UInt8 {
      value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "A") + value - 10
    }
    for index in text.indices {
      let byte = text[index]
      let escape: InlineArray<3, UInt8> = [UInt8(ascii: "%"), digit(byte >> 4), digit(byte & 15)]
      append(contentsOf: byte < 0x80 ? text.extracting(index...index) : escape.span)
    }
  }

  mutating func append(decimal value: Int) {
    assert(value >= 0, "a response has no negative numbers")
    var digits = InlineArray<20, UInt8>(repeating: 0)
    var start = 20
    var rest = max(value, 0)
    repeat {
      let (quotient, digit) = rest.quotientAndRemainder(dividingBy: 10)
      start -= 1
      digits[start] = UInt8(ascii: "0") + UInt8(digit)
      rest = quotient
    } while rest > 0
    append(contentsOf: digits.span.extracting(start..<20))
  }

  // MARK: Bytes

  /// Appends `bytes`. If they do not fit, the responder has declared too small a
  /// `responseBytesMax`.
  ///
  /// A debug build then traps, and a release build fills the span to its last byte. The front end
  /// makes the span one byte larger than declared, so no valid response fills it. The front end can
  /// thus recognise a truncated response, and drop it.
  @inline(__always)
  package mutating func append(contentsOf bytes: Span<UInt8>) {
    let free = freeCapacity
    if free < bytes.count { return overflow(bytes.extracting(first: free)) }
    // Both buffers are the spans' own storage. They cannot overlap, because `self` is borrowed for
    // writing, and the copy fits into the free part, as checked above.
    unsafe bytes.withUnsafeBufferPointer { source in
      unsafe self.withUnsafeMutableBufferPointer { storage, count in
        guard let from = source.baseAddress, let to = storage.baseAddress else { return }
        unsafe (to + count).initialize(from: from, count: source.count)
        count += source.count
      }
    }
  }

  @inline(never)
  private mutating func overflow(_ bytes: Span<UInt8>) {
    assertionFailure("a response is longer than its responder announced")
    for index in bytes.indices { append(bytes[index]) }
  }

  @inline(__always)
  package mutating func append(_ literal: StaticString) {
    // A StaticString of several bytes points to constant memory of exactly this length.
    let bytes = unsafe UnsafeBufferPointer(
      start: literal.utf8Start, count: literal.utf8CodeUnitCount)
    append(contentsOf: unsafe Span(_unsafeElements: bytes))
  }

  @inline(__always)
  package mutating func append(_ date: HTTPDate) {
    append(contentsOf: date.bytes.span)
  }
}

/// The reason phrase of a status code (RFC 9110 §15, RFC 6585, RFC 5842 §7.2); empty for codes that
/// this server does not use.
func reasonPhrase(for status: Int) -> StaticString {
  switch status {
  case 200: "OK"
  case 307: "Temporary Redirect"
  case 400: "Bad Request"
  case 403: "Forbidden"
  case 404: "Not Found"
  case 405: "Method Not Allowed"
  case 408: "Request Timeout"
  case 409: "Conflict"
  case 414: "URI Too Long"
  case 417: "Expectation Failed"
  case 421: "Misdirected Request"
  case 429: "Too Many Requests"
  case 431: "Request Header Fields Too Large"
  case 500: "Internal Server Error"
  case 501: "Not Implemented"
  case 503: "Service Unavailable"
  case 505: "HTTP Version Not Supported"
  case 508: "Loop Detected"
  default: ""
  }
}
