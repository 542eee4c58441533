import HTTP1

@c(LLVMFuzzerTestOneInput)
func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  // libFuzzer owns exactly `count` bytes at `data` during this call. ASan reports any read after
  // them.
  let input = unsafe Span(_unsafeElements: UnsafeBufferPointer(start: data, count: count))
  fuzz(input, limits: MessageLimits())
  // Limits that inputs of ordinary length exceed.
  var narrow = MessageLimits()
  narrow.requestLineBytesMax = 48
  narrow.headBytesMax = 128
  narrow.fieldsMax = 3
  fuzz(input, limits: narrow)
  return 0
}

private func fuzz(_ input: Span<UInt8>, limits: MessageLimits) {
  var parser = RequestParser(limits: limits)
  let whole = parser.parse(input)
  for ends in input.arrivals {
    var parser = RequestParser(limits: limits)
    var result = ParseResult.incomplete
    for end in ends {
      let next = parser.parse(input.extracting(first: end))
      check(result == .incomplete || result == next, "a final result does not change")
      result = next
    }
    check(result == whole, "the result does not depend on how the bytes arrive")
    if case .complete = whole {
      check(parser.parse(input) == whole, "a parser starts again after each head")
    }
  }
  switch whole {
  case .incomplete:
    check(input.count < limits.headBytesMax, "an incomplete head is shorter than the limit")
  case .failed(let error):
    check((400...599).contains(error.status), "a refusal has an error status")
  case .complete(let head):
    checkHead(head, input.extracting(first: head.headBytes), limits)
    check(
      RequestParser.once(input.extracting(first: head.headBytes), limits) == whole,
      "the bytes after a head change nothing")
    let truncated = input.extracting(first: head.headBytes - 1)
    check(
      RequestParser.once(truncated, limits) == .incomplete,
      "a head without its last byte is incomplete")
  }
}

private func checkHead(_ head: RequestHead, _ bytes: Span<UInt8>, _ limits: MessageLimits) {
  let count = head.headBytes
  check(
    bytes.count == count && count <= limits.headBytesMax,
    "a head ends within the input and the limit")
  for index in bytes.indices {
    let byte = bytes[index]
    let next = index + 1 < count ? bytes[index + 1] : 0
    let previous = index > 0 ? bytes[index - 1] : 0
    if byte == 0x0D { check(next == 0x0A, "LF follows each CR") }
    if byte == 0x0A { check(previous == 0x0D, "CR precedes each LF") }
    check(byte >= 0x20 || [0x09, 0x0A, 0x0D].contains(byte), "no control byte is in a head")
    check(byte != 0x7F, "no control byte is in a head")
  }
  check(bytes[count - 3] == 0x0A && bytes[count - 1] == 0x0A, "an empty line ends a head")

  let target = head.target
  check(!head.methodRange.isEmpty, "there is a method")
  check(head.methodRange.upperBound < target.range.lowerBound, "the target follows the method")
  check(target.range.upperBound < count, "the target is in the head")
  check(
    (target.range.lowerBound...target.range.upperBound).contains(target.pathEnd),
    "the path ends in the target")
  for index in target.range {
    check(
      bytes[index] > 0x20 && bytes[index] != UInt8(ascii: "#"),
      "a target has no space and no fragment")
  }
  check(
    target.range.count { bytes[$0] >= 0x80 } == target.nonASCIICount,
    "each byte that must be percent-encoded is counted")
  if target.needsSlash {
    check(target.pathEnd == target.range.lowerBound, "a target that needs a slash has no path")
  } else {
    check(bytes[target.range.lowerBound] == UInt8(ascii: "/"), "a path begins with a slash")
  }
  if target.pathEnd < target.range.upperBound {
    check(bytes[target.pathEnd] == UInt8(ascii: "?"), "a query begins with a question mark")
  }

  check(head.host != nil || head.version == .http10, "HTTP/1.1 has a host")
  if let host = head.host {
    check(host.upperBound < count, "a host is in the head")
  }
  check(head.field("host", in: bytes) == head.host, "a lookup finds what the parser found")
  check(head.framing != .length(0), "a body has at least one byte")
  check(head.framing != .chunked || head.version == .http11, "HTTP/1.0 has no chunked bodies")
  check(!head.expectsContinue || head.framing != .none, "100-continue needs a body")
  check(head.method != .connect && head.method != .trace, "CONNECT and TRACE are refused")
}

extension RequestParser {
  fileprivate static func once(_ bytes: Span<UInt8>, _ limits: MessageLimits) -> ParseResult {
    var parser = RequestParser(limits: limits)
    return parser.parse(bytes)
  }
}
