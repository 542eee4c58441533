/// Finds the end of a chunked body (RFC 9112 §7.1), and discards its data, extensions and trailers.
///
/// The decoder keeps its state between calls and reads each byte only once. It limits the length of
/// sizes and lines. The caller must limit the body's total size, counting framing as well as data.
///
/// ```
/// size ─► [sizeSpace] ─► [extension] ─► sizeLineFeed ─► data ─► dataReturn ─► dataLineFeed ─► size
///                                            │ size 0
///    ┌───────────────────────────────────────┘
///    └► trailerStart ─► trailerName ─► trailerValue ─► trailerLineFeed ─► trailerStart
///             └─ CR ─► endLineFeed ─► done
/// ```
package struct ChunkedDecoder: Sendable {
  private enum Phase: UInt8 {
    case size, sizeSpace, `extension`, sizeLineFeed
    case data, dataReturn, dataLineFeed
    case trailerStart, trailerName, trailerValue, trailerLineFeed, endLineFeed
    case done, failed
  }

  private let limits: MessageLimits
  private var phase = Phase.size
  private var failure = RequestError.invalidChunkSize
  private var dataLeft: UInt64 = 0
  private var sizeDigits = 0
  /// Bytes read so far of this size line, or of the trailer section.
  private var lineBytes = 0

  package init(limits: MessageLimits = MessageLimits()) {
    self.limits = limits
  }

  /// - Parameter bytes: the bytes that follow those of the last call. Do not call this again after
  ///   `finished`.
  package mutating func decode(_ bytes: Span<UInt8>) -> ChunkedResult {
    assert(phase != .done, "a decoder is for one body")
    guard phase != .failed, phase != .done else { return .failed(failure) }
    var position = 0
    var dataBytes = 0
    do {
      while position < bytes.count {
        if phase == .data {
          let step = Int(min(dataLeft, UInt64(bytes.count - position)))
          dataLeft -= UInt64(step)
          dataBytes += step
          position += step
          if dataLeft == 0 { phase = .dataReturn }
          continue
        }
        try readFramingByte(bytes[position])
        position += 1
        if phase == .done { return .finished(consumed: position, dataBytes: dataBytes) }
      }
    } catch {
      failure = error
      phase = .failed
      return .failed(error)
    }
    return .needsMore(dataBytes: dataBytes)
  }

  private mutating func readFramingByte(_ byte: UInt8) throws(RequestError) {
    switch phase {
    case .size, .sizeSpace, .extension, .sizeLineFeed:
      lineBytes += 1
      guard lineBytes <= limits.chunkSizeLineBytesMax else { throw .chunkSizeLineTooLong }
      try readSizeLine(byte)
    case .dataReturn:
      guard byte == UInt8(ascii: "\r") else { throw .unexpected(byte, else: .invalidChunkEnd) }
      phase = .dataLineFeed
    case .dataLineFeed:
      guard byte == UInt8(ascii: "\n") else { throw .bareCarriageReturn }
      beginSizeLine()
    case .trailerStart, .trailerName, .trailerValue, .trailerLineFeed, .endLineFeed:
      lineBytes += 1
      guard lineBytes <= limits.trailerBytesMax else { throw .trailerTooLong }
      try readTrailer(byte)
    case .data, .done, .failed:
      assertionFailure("only framing is read byte by byte")
      throw .invalidChunkEnd
    }
  }

  /// Reads `chunk-size [ chunk-ext ] CRLF`. The content of an extension is ignored, but it may
  /// contain no control byte except HTAB.
  private mutating func readSizeLine(_ byte: UInt8) throws(RequestError) {
    switch phase {
    case .size:
      if let digit = byte.hexadecimalValue {
        sizeDigits += 1
        guard sizeDigits <= 16 else { throw .invalidChunkSize }
        dataLeft = dataLeft << 4 | UInt64(digit)
        return
      }
      guard sizeDigits > 0 else { throw .unexpected(byte, else: .invalidChunkSize) }
      try readAfterSize(byte, mayEnd: true)
    case .sizeSpace:
      try readAfterSize(byte, mayEnd: false)
    case .extension:
      if byte == UInt8(ascii: "\r") {
        phase = .sizeLineFeed
      } else if byte.isForbiddenControl {
        throw .unexpected(byte, else: .controlByte)
      }
    default:
      guard byte == UInt8(ascii: "\n") else { throw .bareCarriageReturn }
      phase = dataLeft > 0 ? .data : .trailerStart
      lineBytes = 0
    }
  }

  /// Reads the byte after a size. White space is allowed only before the `;` of an extension (RFC
  /// 9112 §7.1.1).
  private mutating func readAfterSize(_ byte: UInt8, mayEnd: Bool) throws(RequestError) {
    if byte == UInt8(ascii: "\r"), mayEnd {
      phase = .sizeLineFeed
    } else if byte == UInt8(ascii: ";") {
      phase = .extension
    } else if byte.isWhitespace {
      phase = .sizeSpace
    } else {
      throw .unexpected(byte, else: .invalidChunkExtension)
    }
  }

  /// Reads field lines as in a head, up to the empty line, and ignores their values (RFC 9112
  /// §7.1.2).
  private mutating func readTrailer(_ byte: UInt8) throws(RequestError) {
    switch phase {
    case .trailerStart:
      guard byte != UInt8(ascii: "\r") else {
        phase = .endLineFeed
        return
      }
      guard !byte.isWhitespace else { throw .lineFolding }
      guard byte.isTokenByte else { throw .unexpected(byte, else: .malformedFieldName) }
      phase = .trailerName
    case .trailerName:
      if byte == UInt8(ascii: ":") {
        phase = .trailerValue
      } else if !byte.isTokenByte {
        throw byte.isWhitespace
          ? .whitespaceBeforeColon : .unexpected(byte, else: .malformedFieldName)
      }
    case .trailerValue:
      if byte == UInt8(ascii: "\r") {
        phase = .trailerLineFeed
      } else if byte.isForbiddenControl {
        throw .unexpected(byte, else: .controlByte)
      }
    default:
      guard byte == UInt8(ascii: "\n") else { throw .bareCarriageReturn }
      phase = phase == .endLineFeed ? .done : .trailerStart
    }
  }

  private mutating func beginSizeLine() {
    phase = .size
    dataLeft = 0
    sizeDigits = 0
    lineBytes = 0
  }
}

package enum ChunkedResult: Equatable, Sendable {
  /// The body continues. All bytes were read, and `dataBytes` of them were data.
  case needsMore(dataBytes: Int)
  /// The body ends after `consumed` bytes, `dataBytes` of which were data. The next request begins
  /// after them.
  case finished(consumed: Int, dataBytes: Int)
  /// The end of the body cannot be found: close the connection.
  case failed(RequestError)
}
