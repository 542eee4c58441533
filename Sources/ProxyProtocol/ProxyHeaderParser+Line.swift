import Sys

/// The length of the shortest version 1 line: `PROXY UNKNOWN` with CRLF.
let lineBytesMin = 15
/// The limit for a version 1 line, with its CRLF (§2.1).
let lineBytesMax = 107

extension ProxyHeaderParser {
  /// Parses a header of version 1 (§2.1): `PROXY TCP4|TCP6 source destination port port` or `PROXY
  /// UNKNOWN …`, and CRLF. `bytes` must begin with `PROXY`.
  func parseLine(_ bytes: Span<UInt8>) throws(ProxyHeaderError) -> ProxyParseResult {
    let start = 5
    for (literal, family) in protocols {
      let length = literal.utf8CodeUnitCount
      let common = bytes.commonPrefix(with: literal, from: start)
      if common == length {
        return try parseLine(bytes, from: start + length, family: family)
      }
      if start + common == bytes.count { return incompleteLine(bytes) }
    }
    throw .malformedLine
  }

  private var protocols: [(StaticString, SocketAddress.Family?)] {
    [(" TCP4 ", .ipv4), (" TCP6 ", .ipv6), (" UNKNOWN", nil)]
  }

  private func incompleteLine(_ bytes: Span<UInt8>) -> ProxyParseResult {
    .incomplete(needs: max(bytes.count + 1, lineBytesMin))
  }

  private func parseLine(
    _ bytes: Span<UInt8>, from start: Int, family: SocketAddress.Family?
  ) throws(ProxyHeaderError) -> ProxyParseResult {
    guard let end = try endOfLine(bytes, from: start, isTCP: family != nil) else {
      return incompleteLine(bytes)
    }
    var header = ProxyHeader(version: .v1, command: .unknown)
    if let family {
      // The addresses are parsed only once the line is complete, because until then the last field
      // may be cut short (§2.1).
      header.command = .proxy
      header.source = try source(bytes, start..<end, family)
    }
    return .complete(header, consumed: end + 2)
  }

  /// The offset of the CRLF; nil if the line is not complete. Bytes that are not allowed in the
  /// line are refused as soon as they arrive.
  private func endOfLine(
    _ bytes: Span<UInt8>, from start: Int, isTCP: Bool
  ) throws(ProxyHeaderError) -> Int? {
    var isAfterReturn = false
    for index in start..<max(start, min(bytes.count, lineBytesMax)) {
      let byte = bytes[index]
      if isAfterReturn {
        guard byte == 0x0A else { throw .malformedLine }
        return index - 1
      }
      switch byte {
      case 0x0D: isAfterReturn = true
      case 0x0A: throw .malformedLine
      default:
        // After UNKNOWN, anything may follow, but only after a space (§2.1).
        let isAllowed = isTCP ? isEndpointByte(byte) : index > start || byte == 0x20
        guard isAllowed else { throw .malformedLine }
      }
    }
    guard bytes.count < lineBytesMax else { throw .tooLong }
    return nil
  }

  /// Parses `source destination sourcePort destinationPort`, separated by single spaces, and
  /// returns the source. The destination is the address of this server or of the load balancer. It
  /// must be valid, but is not used.
  private func source(
    _ bytes: Span<UInt8>, _ range: Range<Int>, _ family: SocketAddress.Family
  ) throws(ProxyHeaderError) -> SocketAddress {
    var rest = range
    let source = try nextPart(bytes, &rest)
    let destination = try nextPart(bytes, &rest)
    let sourcePort = try nextPart(bytes, &rest)
    let address = try address(bytes, source, family, port: port(bytes, sourcePort))
    _ = try self.address(bytes, destination, family, port: port(bytes, rest))
    return address
  }

  /// Removes the bytes up to the next space, and the space, and returns the bytes.
  private func nextPart(
    _ bytes: Span<UInt8>, _ rest: inout Range<Int>
  ) throws(ProxyHeaderError) -> Range<Int> {
    var end = rest.lowerBound
    while end < rest.upperBound, bytes[end] != 0x20 { end += 1 }
    guard end > rest.lowerBound, end < rest.upperBound else { throw .malformedLine }
    defer { rest = (end + 1)..<rest.upperBound }
    return rest.lowerBound..<end
  }

  /// inet_pton(3) does the parsing; it accepts no leading zeros in IPv4 addresses, and no IPv6
  /// groups of more than four digits.
  private func address(
    _ bytes: Span<UInt8>, _ range: Range<Int>, _ family: SocketAddress.Family, port: UInt16
  ) throws(ProxyHeaderError) -> SocketAddress {
    let hasColon = range.contains { bytes[$0] == UInt8(ascii: ":") }
    guard hasColon == (family == .ipv6),
      let address = SocketAddress(numeric: bytes.text(range), port: port)
    else { throw .invalidAddress }
    return address
  }

  /// Parses a port: a number up to 65535 without leading zeros.
  private func port(
    _ bytes: Span<UInt8>, _ range: Range<Int>
  ) throws(ProxyHeaderError) -> UInt16 {
    guard (1...5).contains(range.count),
      range.count == 1 || bytes[range.lowerBound] != UInt8(ascii: "0")
    else { throw .invalidPort }
    var number = 0
    for index in range {
      let digit = bytes[index] &- UInt8(ascii: "0")
      guard digit < 10 else { throw .invalidPort }
      number = number * 10 + Int(digit)
    }
    guard let port = UInt16(exactly: number) else { throw .invalidPort }
    return port
  }

  private func isEndpointByte(_ byte: UInt8) -> Bool {
    switch byte {
    case UInt8(ascii: "0")...UInt8(ascii: ":"), UInt8(ascii: "."), UInt8(ascii: " "),
      UInt8(ascii: "a")...UInt8(ascii: "f"), UInt8(ascii: "A")...UInt8(ascii: "F"):
      true
    default: false
    }
  }
}
