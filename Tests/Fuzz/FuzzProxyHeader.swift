import ProxyProtocol
import Sys

@c(LLVMFuzzerTestOneInput)
func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  // libFuzzer owns exactly `count` bytes at `data` during this call. ASan reports any read after
  // them.
  let input = unsafe Span(_unsafeElements: UnsafeBufferPointer(start: data, count: count))
  let v1Result = fuzz(input, mode: .v1)
  let v2Result = fuzz(input, mode: .v2)
  let anyResult = fuzz(input, mode: .any)
  if case .complete(let header, _) = anyResult {
    let sameVersion = header.version == .v1 ? v1Result : v2Result
    let otherVersion = header.version == .v1 ? v2Result : v1Result
    check(sameVersion == anyResult, "a mode for one version agrees with the mode for any")
    check(otherVersion == .failed(.wrongVersion), "the mode for the other version refuses it")
  } else {
    for result in [v1Result, v2Result] {
      if case .complete = result {
        check(false, "a mode for one version agrees with the mode for any")
      }
    }
  }
  return 0
}

private func fuzz(_ input: Span<UInt8>, mode: ProxyProtocolMode) -> ProxyParseResult {
  guard let parser = ProxyHeaderParser(mode: mode) else { fatalError("a mode without a parser") }
  let whole = parser.parse(input)
  let count = input.count
  switch whole {
  case .incomplete(let needs):
    check(needs > count && needs <= ProxyHeaderParser.headerBytesMax, "more bytes are needed")
  case .complete(let header, let consumed):
    check(
      consumed <= min(count, ProxyHeaderParser.headerBytesMax), "a header ends within the input")
    check(
      parser.parse(input.extracting(first: consumed)) == whole,
      "the bytes after a header change nothing")
    let hasSource = header.source != nil
    let isProxied = header.command == .proxy
    check(hasSource == isProxied, "a header has a source if and only if its command is PROXY")
    if header.version == .v1 {
      checkLine(header, input.extracting(first: consumed))
    } else if header.command == .proxy {
      checkTLVs(input.extracting(first: consumed))
    }
    for ends in input.arrivals {
      for end in ends where end < consumed {
        guard case .incomplete(let needs) = parser.parse(input.extracting(first: end)) else {
          check(false, "every prefix of a header is incomplete")
          continue
        }
        check(needs > end && needs <= consumed, "no bytes after the header are asked for")
      }
    }
  case .failed:
    for ends in input.arrivals {
      var hasFailed = false
      for end in ends {
        let result = parser.parse(input.extracting(first: end))
        if case .incomplete = result {
          check(!hasFailed, "a failure is final")
        } else {
          check(result == whole, "a failure does not depend on how the bytes arrive")
          hasFailed = true
        }
      }
    }
  }
  return whole
}

/// Checks a header of version 1. TCP4 addresses and ports have only one valid form.
private func checkLine(_ header: ProxyHeader, _ line: Span<UInt8>) {
  check(line.count <= 107, "a line has at most 107 bytes")
  guard let source = header.source else { return }
  let isTCP4 = line[9] == UInt8(ascii: "4")
  guard isTCP4 else { return }
  let text = String(decoding: line.indices.dropLast(2).map { line[$0] }, as: UTF8.self)
  let words = text.split(separator: " ", omittingEmptySubsequences: false)
  guard words.count == 6, let port = UInt16(words[5]),
    let destination = SocketAddress(numeric: words[3], port: port)
  else {
    check(false, "a line has six words")
    return
  }
  let canonical =
    "PROXY TCP4 \(source.host) \(destination.host) \(source.port) \(destination.port)"
  check(canonical == text, "a line has its canonical form")
}

/// Checks that the TLVs after TCP addresses end exactly at the end of the header.
private func checkTLVs(_ header: Span<UInt8>) {
  let isTCP4 = header[13] == 0x11
  let addressBytes = isTCP4 ? 12 : 36
  var offset = 16 + addressBytes
  while offset < header.count {
    check(offset + 3 <= header.count, "a TLV has a type and a length")
    let valueBytes = Int(header[offset + 1]) << 8 + Int(header[offset + 2])
    offset += 3 + valueBytes
  }
  check(offset == header.count, "the last TLV ends with the header")
}
