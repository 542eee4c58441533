import Sys

/// The length in bytes of the fixed part of version 2: signature, version and command, family,
/// length.
let fixedBytes = 16

extension ProxyHeaderParser {
  /// Reads a header of version 2 (§2.2). `bytes` begins with the signature.
  ///
  /// ```
  ///  0          12        13      14       16          +12|36|216
  /// ┌───────────┬─────────┬───────┬────────┬───────────┬──────┐
  /// │ signature │ ver cmd │ family│ length │ addresses │ TLVs │  the last two are `length` bytes
  /// └───────────┴─────────┴───────┴────────┴───────────┴──────┘
  /// ```
  func parseBinaryHeader(_ bytes: Span<UInt8>) throws(ProxyHeaderError) -> ProxyParseResult {
    // An invalid byte is refused as soon as it arrives.
    guard bytes.count > 12 else { return .incomplete(needs: fixedBytes) }
    guard bytes[12] == 0x20 || bytes[12] == 0x21 else { throw .unknownCommand }
    let isLocal = bytes[12] == 0x20
    guard bytes.count > 13 else { return .incomplete(needs: fixedBytes) }
    let addressBytes = addressBytes(ofFamily: bytes[13])
    // The family is ignored if the command is LOCAL.
    guard isLocal || addressBytes != nil else { throw .unknownFamily }
    guard bytes.count >= fixedBytes else { return .incomplete(needs: fixedBytes) }
    let end = fixedBytes + Int(bytes.bigEndian16(at: 14))
    guard end <= Self.headerBytesMax else { throw .tooLong }

    guard !isLocal, let addressBytes else {
      return result(bytes, end, ProxyHeader(version: .v2, command: .local))
    }
    guard end - fixedBytes >= addressBytes else { throw .shortAddresses }
    guard addressBytes > 0, bytes.count >= end else {
      return result(bytes, end, ProxyHeader(version: .v2, command: .unknown))
    }
    var header = addresses(bytes)
    header.vpcEndpointID = try readTLVs(
      bytes.extracting(first: end), from: fixedBytes + addressBytes)
    return .complete(header, consumed: end)
  }

  private func result(_ bytes: Span<UInt8>, _ end: Int, _ header: ProxyHeader) -> ProxyParseResult {
    bytes.count >= end ? .complete(header, consumed: end) : .incomplete(needs: end)
  }

  /// The length in bytes of the addresses, given the family and protocol in byte 13; nil for an
  /// unassigned value, which must be refused. UNSPEC has no defined length. It gets 0, and the
  /// caller then skips the rest of the header.
  private func addressBytes(ofFamily byte: UInt8) -> Int? {
    switch byte {
    case 0x11, 0x12: 12  // IPv4: TCP, UDP
    case 0x21, 0x22: 36  // IPv6: TCP, UDP
    case 0x31, 0x32: 216  // UNIX
    case 0x00, 0x01, 0x02, 0x10, 0x20, 0x30: 0  // UNSPEC
    default: nil
    }
  }

  /// Reads the client's address if the connection is TCP over IPv4 or IPv6. For UDP and UNIX
  /// sockets, the header is valid but has no client address. §2.2 requires a receiver to treat what
  /// it does not support as UNSPEC.
  private func addresses(_ bytes: Span<UInt8>) -> ProxyHeader {
    var header = ProxyHeader(version: .v2, command: .proxy)
    switch bytes[13] {
    case 0x11:
      header.source = SocketAddress(
        ipv4: UInt32(bytes.bigEndian(16..<20)), port: bytes.bigEndian16(at: 24))
    case 0x21:
      header.source = SocketAddress(
        ipv6High: bytes.bigEndian(16..<24), low: bytes.bigEndian(24..<32),
        port: bytes.bigEndian16(at: 48))
    default:
      header.command = .unknown
    }
    return header
  }

  // MARK: TLVs

  /// Reads the TLVs from `start` to the end of `header`, which must be a complete header of version
  /// 2. Each TLV has a type, a length in 2 bytes, and a value of that length (§2.2). Only the
  /// checksum and the VPC endpoint are read.
  ///
  /// - Returns: the ID of the VPC endpoint; nil if there is none.
  func readTLVs(_ header: Span<UInt8>, from start: Int) throws(ProxyHeaderError) -> String? {
    var hasChecksum = false
    var endpointID: String?
    var offset = start
    while offset < header.count {
      guard header.count - offset >= 3 else { throw .malformedTLV }
      let type = header[offset]
      let valueStart = offset + 3
      offset = valueStart + Int(header.bigEndian16(at: offset + 1))
      guard offset <= header.count else { throw .malformedTLV }
      let value = valueStart..<offset
      switch type {
      case 0x03:  // CRC32C
        // Refuse a second checksum. Each covers the whole header, so each would depend on the
        // other.
        guard value.count == 4, !hasChecksum else { throw .malformedTLV }
        guard header.bigEndian(value) == UInt64(crc32c(header, zeroing: value)) else {
          throw .wrongChecksum
        }
        hasChecksum = true
      case 0xEA where !value.isEmpty && header[valueStart] == 0x01:  // AWS: ID of a VPC endpoint
        guard endpointID == nil else { throw .malformedTLV }
        endpointID = try readEndpointID(header, value.dropFirst())
      default:
        break
      }
    }
    return endpointID
  }

  /// Reads the ID of a VPC endpoint. Only letters, digits and `-` are accepted, because the ID goes
  /// into the log, and AWS does not specify its characters.
  private func readEndpointID(
    _ header: Span<UInt8>, _ range: Range<Int>
  ) throws(ProxyHeaderError) -> String {
    guard (1...255).contains(range.count) else { throw .invalidEndpointID }
    for index in range {
      switch header[index] {
      case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
        UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"):
        continue
      default:
        throw .invalidEndpointID
      }
    }
    return header.text(range)
  }
}

extension Span<UInt8> {
  /// `range` has at most 8 bytes.
  func bigEndian(_ range: Range<Int>) -> UInt64 {
    range.reduce(0) { $0 << 8 | UInt64(self[$1]) }
  }

  func bigEndian16(at offset: Int) -> UInt16 {
    UInt16(self[offset]) << 8 | UInt16(self[offset + 1])
  }
}

/// The CRC32C (Castagnoli, RFC 4960 appendix B) of `bytes`, where the bytes of `zeroed` count as 0.
func crc32c(_ bytes: Span<UInt8>, zeroing zeroed: Range<Int>) -> UInt32 {
  var remainder = UInt32.max
  for index in 0..<bytes.count {
    let byte = zeroed.contains(index) ? 0 : bytes[index]
    remainder = remainders[Int(UInt8(truncatingIfNeeded: remainder) ^ byte)] ^ remainder >> 8
  }
  return ~remainder
}

/// The CRC table: the remainder of each byte, with the polynomial 0x1EDC6F41 in reflected form.
private let remainders = InlineArray<256, UInt32> { byte in
  var remainder = UInt32(byte)
  for _ in 0..<8 {
    remainder = remainder & 1 == 1 ? 0x82F6_3B78 ^ remainder >> 1 : remainder >> 1
  }
  return remainder
}
