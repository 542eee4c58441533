import HTTP1

/// The rest of a request body that is read and discarded.
enum BodyDiscard {
  case none
  case length(UInt64)
  /// The content is limited by `--max-body`. The framing (size lines, extensions, trailers) has its
  /// own limit. Otherwise a client could send far more than `--max-body`, in chunks of one byte.
  case chunked(ChunkedDecoder, contentLeft: UInt64, framingLeft: UInt64)

  enum Result {
    /// All bytes belonged to the body, which is not complete yet.
    case needsMore(used: Int)
    /// The body ended after this many bytes.
    case finished(used: Int)
    /// The body is longer than the worker is willing to read.
    case tooLarge
    case malformed(RequestError)
  }

  init(_ framing: BodyFraming, limits: FrontendLimits) {
    switch framing {
    case .none: self = .none
    case .length(let bytes): self = .length(bytes)
    case .chunked:
      self = .chunked(
        ChunkedDecoder(limits: limits.message), contentLeft: limits.bodyBytesMax,
        framingLeft: Self.framingBytesMin + limits.bodyBytesMax / 16)
    }
  }

  /// The framing limit is this plus a sixteenth of `--max-body`. It leaves room for several size
  /// lines and trailers of the maximum length.
  private static let framingBytesMin: UInt64 = 64 << 10

  var isFinished: Bool {
    if case .none = self { true } else { false }
  }

  /// Counts the bytes at the front of `bytes` that belong to the body.
  mutating func discard(_ bytes: Span<UInt8>) -> Result {
    switch self {
    case .none:
      return .finished(used: 0)
    case .length(let left):
      if left > UInt64(bytes.count) {
        self = .length(left - UInt64(bytes.count))
        return .needsMore(used: bytes.count)
      }
      self = .none
      return .finished(used: Int(left))
    case .chunked(var decoder, let contentLeft, let framingLeft):
      switch decoder.decode(bytes) {
      case .needsMore(let content):
        guard
          let (content, framing) = Self.left(
            contentLeft, framingLeft, content: content, framing: bytes.count - content)
        else { return .tooLarge }
        self = .chunked(decoder, contentLeft: content, framingLeft: framing)
        return .needsMore(used: bytes.count)
      case .finished(let consumed, let content):
        guard
          Self.left(contentLeft, framingLeft, content: content, framing: consumed - content) != nil
        else { return .tooLarge }
        self = .none
        return .finished(used: consumed)
      case .failed(let error):
        return .malformed(error)
      }
    }
  }

  /// What remains of the content limit and the framing limit; nil if either is exceeded.
  private static func left(
    _ contentLeft: UInt64, _ framingLeft: UInt64, content: Int, framing: Int
  ) -> (UInt64, UInt64)? {
    guard UInt64(content) <= contentLeft, UInt64(framing) <= framingLeft else { return nil }
    return (contentLeft - UInt64(content), framingLeft - UInt64(framing))
  }
}
