import HTTP1

@c(LLVMFuzzerTestOneInput)
func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  // libFuzzer owns exactly `count` bytes at `data` during this call. ASan reports any read after
  // them.
  let input = unsafe Span(_unsafeElements: UnsafeBufferPointer(start: data, count: count))
  fuzz(input, limits: MessageLimits())
  // Limits that inputs of ordinary length exceed.
  var narrow = MessageLimits()
  narrow.chunkSizeLineBytesMax = 12
  narrow.trailerBytesMax = 24
  fuzz(input, limits: narrow)
  return 0
}

private func fuzz(_ input: Span<UInt8>, limits: MessageLimits) {
  let count = input.count
  let whole = decode(input, upTo: [count], limits: limits)
  for ends in input.arrivals {
    check(
      decode(input, upTo: ends, limits: limits) == whole,
      "the result does not depend on how the bytes arrive")
  }
  switch whole {
  case .needsMore(let dataBytes):
    check((0...count).contains(dataBytes), "no more data than bytes")
  case .finished(let consumed, let dataBytes):
    check(consumed <= count, "a body ends within the input")
    check(referenceDecode(input) == (consumed, dataBytes), "a simple decoder finds the same end")
    check(
      decode(input, upTo: [consumed], limits: limits) == whole,
      "the bytes after a body change nothing")
    let truncated = decode(input, upTo: [consumed - 1], limits: limits)
    check(
      truncated == .needsMore(dataBytes: dataBytes), "a body without its last byte is incomplete")
  case .failed(let error):
    check(error.status == 400, "a broken body gets status 400")
  }
}

/// The result after all parts that end at `ends`, as if one call had returned it.
private func decode(
  _ input: Span<UInt8>, upTo ends: [Int], limits: MessageLimits
) -> ChunkedResult {
  var decoder = ChunkedDecoder(limits: limits)
  var start = 0
  var data = 0
  for end in ends {
    switch decoder.decode(input.extracting(start..<end)) {
    case .needsMore(let dataBytes):
      data += dataBytes
      start = end
    case .finished(let consumed, let dataBytes):
      check(consumed <= end - start, "no more bytes are consumed than were given")
      return .finished(consumed: start + consumed, dataBytes: data + dataBytes)
    case .failed(let error):
      return .failed(error)
    }
  }
  return .needsMore(dataBytes: data)
}

/// A second way to find the end of a valid body: line by line, where a line ends at its first CR.
private func referenceDecode(_ body: Span<UInt8>) -> (consumed: Int, dataBytes: Int) {
  var offset = 0
  var data = 0
  var isTrailer = false
  while true {
    let start = offset
    while body[offset] != 0x0D { offset += 1 }
    let line = String(decoding: (start..<offset).map { body[$0] }, as: UTF8.self)
    offset += 2
    if isTrailer {
      if line.isEmpty { return (offset, data) }
    } else if let size = Int(line.prefix(while: \.isHexDigit), radix: 16), size > 0 {
      data += size
      offset += size + 2
    } else {
      isTrailer = true
    }
  }
}
