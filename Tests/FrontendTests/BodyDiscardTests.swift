import HTTP1
import Testing

@testable import Frontend

struct BodyDiscardTests {
  @Test func aBodyOfAKnownLengthEndsThere() {
    var body = BodyDiscard(.length(5), limits: FrontendLimits())
    #expect(!body.isFinished)
    let bytes = Array("hel".utf8)
    guard case .needsMore(used: 3) = body.discard(bytes.span) else {
      Issue.record("a body of five bytes does not end after three")
      return
    }
    let rest = Array("loGET /".utf8)
    guard case .finished(used: 2) = body.discard(rest.span) else {
      Issue.record("a body of five bytes does not end after five")
      return
    }
    #expect(body.isFinished)
  }

  @Test func aChunkedBodyEndsAfterItsTrailer() {
    var body = BodyDiscard(.chunked, limits: FrontendLimits())
    let bytes = Array("3\r\nabc\r\n0\r\n\r\nGET".utf8)
    guard case .finished(used: 13) = body.discard(bytes.span) else {
      Issue.record("a body of thirteen bytes does not end after thirteen")
      return
    }
  }

  /// Discards a body of `count` chunks with `size` bytes each. Returns the last result.
  private func discard(chunks count: Int, of size: Int, max: UInt64) -> BodyDiscard.Result? {
    var limits = FrontendLimits()
    limits.bodyBytesMax = max
    var body = BodyDiscard(.chunked, limits: limits)
    let chunk = Array("\(String(size, radix: 16))\r\n".utf8) + [UInt8](repeating: 0x61, count: size)
    let piece = chunk + Array("\r\n".utf8)
    for _ in 0..<count {
      guard case .needsMore = body.discard(piece.span) else { return .tooLarge }
    }
    return body.discard(Array("0\r\n\r\n".utf8).span)
  }

  @Test(arguments: [(256, 4096), (1, 1 << 20), (1024, 1024)])
  func theBodyLimitCountsOnlyContent(count: Int, size: Int) {
    guard case .finished = discard(chunks: count, of: size, max: 1 << 20) else {
      Issue.record("one mebibyte of content was refused")
      return
    }
    guard case .tooLarge = discard(chunks: count, of: size, max: (1 << 20) - 1) else {
      Issue.record("one byte more than the limit was accepted")
      return
    }
  }

  @Test func chunkFramingHasItsOwnLimit() {
    guard case .tooLarge = discard(chunks: 1 << 18, of: 1, max: 1 << 20) else {
      Issue.record("chunks of one byte evaded the limit")
      return
    }
  }

  @Test func aMalformedChunkIsRejected() {
    var body = BodyDiscard(.chunked, limits: FrontendLimits())
    let bytes = Array("zz\r\n".utf8)
    guard case .malformed = body.discard(bytes.span) else {
      Issue.record("`zz` was accepted as a chunk size")
      return
    }
  }
}
