/// Parses successive request heads (RFC 9112 §2 to §6). Wherever the RFC allows a choice, it is
/// strict.
///
/// The parser keeps its state between calls, so it reads each byte a bounded number of times, and
/// the result does not depend on how the head was split. It does no I/O and allocates nothing.
package struct RequestParser: Sendable {
  private let limits: MessageLimits
  private var position = 0
  private var requestLine = RequestLine()
  private var fields: FieldSection
  private var failure: RequestError?

  package init(limits: MessageLimits = MessageLimits()) {
    self.limits = limits
    fields = FieldSection(fieldsMax: limits.fieldsMax)
  }

  /// The method of the unfinished head; nil until it has been read. It stays available after an
  /// error, because even an error response to HEAD must have no body.
  package var method: Method? { requestLine.method }

  /// True if the unfinished head has begun. An empty line does not count, because some clients send
  /// one after a body (RFC 9112 §2.2).
  package var hasBegun: Bool { requestLine.hasBegun(position) }

  /// - Parameter bytes: all bytes received since the beginning of the head, including those passed
  ///   to earlier calls. After a complete head, the next call must begin with the first byte of the
  ///   next head.
  /// - Returns: the result so far. After a failure, every later call returns that failure.
  package mutating func parse(_ bytes: Span<UInt8>) -> ParseResult {
    if let failure { return .failed(failure) }
    do {
      guard let head = try readHead(bytes) else { return .incomplete }
      self = RequestParser(limits: limits)
      return .complete(head)
    } catch {
      failure = error
      return .failed(error)
    }
  }

  /// Reads the request line and then the fields. Each part is read only up to its size limit, and
  /// is too long if it is still incomplete there.
  private mutating func readHead(_ bytes: Span<UInt8>) throws(RequestError) -> RequestHead? {
    if !requestLine.isDone {
      let limit = min(limits.requestLineBytesMax, limits.headBytesMax)
      try requestLine.read(bytes.extracting(first: limit), &position)
      guard requestLine.isDone else {
        guard position < limit else { throw .requestLineTooLong }
        return nil
      }
    }
    try fields.read(bytes.extracting(first: limits.headBytesMax), &position)
    guard fields.isDone else {
      guard position < limits.headBytesMax else { throw .headTooLong }
      return nil
    }
    return try head()
  }

  private func head() throws(RequestError) -> RequestHead {
    let version = requestLine.version
    guard fields.host != nil || version == .http10 else { throw .missingHost }
    let framing = try fields.framing.framing(version: version)
    return RequestHead(
      method: requestLine.method ?? .other,
      methodRange: requestLine.methodRange,
      target: requestLine.target,
      version: version,
      keepsAlive: !fields.hasConnectionClose
        && (version == .http11 || fields.hasConnectionKeepAlive),
      framing: framing,
      // Ignore `Expect: 100-continue` in HTTP/1.0, and in a request without a body, where the
      // client has nothing to withhold (RFC 9110 §10.1.1).
      expectsContinue: fields.expectsContinue && version == .http11 && framing != .none,
      isWebSocket: fields.upgradesToWebSocket,
      host: fields.host,
      headBytes: position)
  }
}

package enum ParseResult: Equatable, Sendable {
  /// The head is valid so far, but not complete: call again with the same bytes and more.
  case incomplete
  /// The head is complete and valid. Its body, or the next head, begins after `headBytes` bytes.
  case complete(RequestHead)
  /// The head is invalid, whatever follows. Send a response and close the connection.
  case failed(RequestError)
}

/// All limits of this module. A head that exceeds one is refused with the status in brackets. If a
/// body exceeds one, the server just closes the connection, because it has already responded.
package struct MessageLimits: Equatable, Sendable {
  /// The request line with its CRLF, and any empty line before it (414).
  package var requestLineBytesMax = 16_384
  /// From the request line to the empty line, including both (431).
  package var headBytesMax = 32_768
  /// Field lines in a head (431).
  package var fieldsMax = 100
  /// The line before a chunk: its size, its extensions and its CRLF.
  package var chunkSizeLineBytesMax = 256
  /// The section after the last chunk, with its empty line.
  package var trailerBytesMax = 8_192

  package init() {}
}

/// Why a request is refused before it reaches a responder. The server can no longer rely on where
/// the next request begins, so it closes the connection after each of these responses.
///
/// The raw value is the stable label in metrics, in snake_case.
package enum RequestError: String, Error, Sendable, CaseIterable {
  // The request line (RFC 9112 §3)
  case malformedMethod = "malformed_method"
  case methodNotAllowed = "method_not_allowed"
  case malformedTarget = "malformed_target"
  case asteriskTarget = "asterisk_target"
  case targetAuthority = "target_authority"
  case targetFragment = "target_fragment"
  case targetByte = "target_byte"
  case malformedVersion = "malformed_version"
  case unsupportedVersion = "unsupported_version"
  case requestLineTooLong = "request_line_too_long"

  // Lines and bytes (RFC 9112 §2.2, §5)
  case bareLineFeed = "bare_lf"
  case bareCarriageReturn = "bare_cr"
  case controlByte = "control_byte"
  case lineFolding = "obs_fold"
  case whitespaceBeforeColon = "whitespace_before_colon"
  case malformedFieldName = "malformed_field_name"
  case tooManyFields = "too_many_fields"
  case headTooLong = "head_too_long"

  // Fields with a meaning here (RFC 9112 §3.2, §6; RFC 9110 §10.1.1)
  case missingHost = "missing_host"
  case duplicateHost = "duplicate_host"
  case invalidHost = "invalid_host"
  case invalidContentLength = "invalid_content_length"
  case duplicateContentLength = "duplicate_content_length"
  case contentLengthAndTransferEncoding = "content_length_and_transfer_encoding"
  case invalidTransferEncoding = "invalid_transfer_encoding"
  case unknownTransferCoding = "unknown_transfer_coding"
  case unknownExpectation = "unknown_expectation"

  // The chunked body (RFC 9112 §7.1)
  case invalidChunkSize = "invalid_chunk_size"
  case invalidChunkExtension = "invalid_chunk_extension"
  case chunkSizeLineTooLong = "chunk_size_line_too_long"
  case invalidChunkEnd = "invalid_chunk_end"
  case trailerTooLong = "trailer_too_long"

  package var status: Int {
    switch self {
    case .methodNotAllowed: 405
    case .requestLineTooLong: 414
    case .unknownExpectation: 417
    case .tooManyFields, .headTooLong: 431
    case .unknownTransferCoding: 501
    case .unsupportedVersion: 505
    default: 400
    }
  }

  /// The message for the client: plain ASCII without quotes, so that it can be put into a JSON
  /// string unchanged.
  package var message: StaticString {
    switch self {
    case .malformedMethod: "the request line does not begin with a method and one space"
    case .methodNotAllowed: "CONNECT and TRACE are not allowed"
    case .malformedTarget: "the request target is neither a path nor an http or https URL"
    case .asteriskTarget: "OPTIONS * has no target to redirect to"
    case .targetAuthority: "the host in the request target is not valid"
    case .targetFragment: "the request target has a fragment"
    case .targetByte: "the request target has a byte that must be percent-encoded"
    case .malformedVersion: "the request line does not end in an HTTP version"
    case .unsupportedVersion: "only HTTP/1.1 and HTTP/1.0 are supported"
    case .requestLineTooLong: "the request line is too long"
    case .bareLineFeed: "a line ends in LF without CR"
    case .bareCarriageReturn: "a CR is not followed by LF"
    case .controlByte: "the request has a control byte"
    case .lineFolding: "a field line begins with white space"
    case .whitespaceBeforeColon: "a field name is followed by white space"
    case .malformedFieldName: "a field name is not a token followed by a colon"
    case .tooManyFields: "the request has too many fields"
    case .headTooLong: "the request head is too long"
    case .missingHost: "an HTTP/1.1 request needs a Host field"
    case .duplicateHost: "the request has more than one Host field"
    case .invalidHost: "the Host field has a byte that no host name has"
    case .invalidContentLength: "the Content-Length field is not a number"
    case .duplicateContentLength: "the request has more than one Content-Length field"
    case .contentLengthAndTransferEncoding:
      "the request has both Content-Length and Transfer-Encoding"
    case .invalidTransferEncoding: "the Transfer-Encoding field is not valid"
    case .unknownTransferCoding: "the only supported transfer coding is chunked"
    case .unknownExpectation: "the only supported expectation is 100-continue"
    case .invalidChunkSize: "a chunk size is not a hexadecimal number"
    case .invalidChunkExtension: "a chunk size is not followed by an extension or CRLF"
    case .chunkSizeLineTooLong: "the line of a chunk size is too long"
    case .invalidChunkEnd: "a chunk is not followed by CRLF"
    case .trailerTooLong: "the trailer section is too long"
    }
  }
}

extension RequestError {
  /// The error for a byte that is not allowed at its position: `bareLineFeed` for LF, `controlByte`
  /// for a forbidden control byte other than CR, and otherwise `error`.
  static func unexpected(_ byte: UInt8, else error: RequestError) -> RequestError {
    if byte == UInt8(ascii: "\n") { return .bareLineFeed }
    return byte.isForbiddenControl && byte != UInt8(ascii: "\r") ? .controlByte : error
  }
}
