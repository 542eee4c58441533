/// A complete response that a client has received.
struct ReceivedResponse {
  var status = 0
  var location: [UInt8]?
  var body: [UInt8] = []
  var hasConnectionClose = false
  var hasConnectionKeepAlive = false
}

/// Parses the responses that a client receives, however the bytes are split.
struct ResponseReader {
  private var bytes: [UInt8] = []
  private var start = 0

  /// Part of a response has arrived.
  var hasUnparsedBytes: Bool { start < bytes.count }

  /// The unread bytes, as text for a message.
  var rest: String { String(decoding: bytes[start...].prefix(300), as: UTF8.self) }

  mutating func append(_ more: ArraySlice<UInt8>) {
    if start == bytes.count {
      bytes.removeAll(keepingCapacity: true)
      start = 0
    }
    bytes += more
  }

  /// Returns the next response; nil while it is incomplete.
  ///
  /// - Parameter isHead: the request was HEAD, so no body follows.
  mutating func next(isHead: Bool) throws(Violation) -> ReceivedResponse? {
    guard let end = endOfHead() else {
      if bytes.count - start > 65_536 { throw malformed("a head without an end") }
      return nil
    }
    var response = ReceivedResponse()
    var length: Int?
    var line = start
    while line < end {
      let lineEnd = endOfLine(line)
      if line == start {
        response.status = try readStatus(line..<lineEnd)
      } else if let value = value(of: "Location: ", line..<lineEnd) {
        guard response.location == nil else { throw malformed("two Location fields") }
        response.location = Array(bytes[value])
      } else if let value = value(of: "Content-Length: ", line..<lineEnd) {
        guard length == nil else { throw malformed("two Content-Length fields") }
        length = Int(String(decoding: bytes[value], as: UTF8.self))
      } else if let value = value(of: "Connection: ", line..<lineEnd) {
        response.hasConnectionClose = bytes[value].elementsEqual("close".utf8)
        response.hasConnectionKeepAlive = bytes[value].elementsEqual("keep-alive".utf8)
      }
      line = lineEnd + 2
    }
    guard let length else { throw malformed("no Content-Length") }
    let bodyStart = end + 2
    // A 408 may have a body even for HEAD, because the server has not parsed the method yet.
    let isTimeoutWithBody = response.status == 408 && bodyStart < bytes.count
    let hasBody = !isHead || isTimeoutWithBody
    let bodyEnd = hasBody ? bodyStart + length : bodyStart
    if bytes.count < bodyEnd { return nil }
    response.body = Array(bytes[bodyStart..<bodyEnd])
    start = bodyEnd
    return response
  }

  /// Returns the index of the empty line that ends the head; nil while it has not arrived.
  private func endOfHead() -> Int? {
    var index = start
    while index + 3 < bytes.count {
      if bytes[index + 3] == 0x0A, bytes[index + 2] == 0x0D, bytes[index + 1] == 0x0A,
        bytes[index] == 0x0D
      {
        return index + 2
      }
      index += 1
    }
    return nil
  }

  private func endOfLine(_ from: Int) -> Int {
    var index = from
    while bytes[index] != 0x0D { index += 1 }
    return index
  }

  private func value(of name: StaticString, _ line: Range<Int>) -> Range<Int>? {
    let count = name.utf8CodeUnitCount
    guard line.count >= count else { return nil }
    // `name` is an ASCII literal of `count` bytes, which is never freed.
    for index in 0..<count where unsafe name.utf8Start[index] != bytes[line.lowerBound + index] {
      return nil
    }
    return line.lowerBound + count..<line.upperBound
  }

  private func readStatus(_ line: Range<Int>) throws(Violation) -> Int {
    guard let rest = value(of: "HTTP/1.1 ", line), rest.count > 4,
      let status = Int(String(decoding: bytes[rest.prefix(3)], as: UTF8.self))
    else { throw malformed("no status line") }
    return status
  }

  private func malformed(_ what: String) -> Violation {
    Violation("a client receives only its own responses", "\(what): \(rest)")
  }
}
