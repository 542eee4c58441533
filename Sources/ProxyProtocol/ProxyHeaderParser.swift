package import Sys

/// Parses the PROXY header at the start of a connection. It does no I/O and keeps no state: pass it
/// all bytes of the connection again when there are more.
package struct ProxyHeaderParser: Sendable {
  /// The maximum size in bytes of a version 2 header. The format allows 65,551 bytes; this limit
  /// fits a client certificate.
  package static let headerBytesMax = 4096

  private let acceptsV1: Bool
  private let acceptsV2: Bool

  /// Nil if `mode` is `off`.
  package init?(mode: ProxyProtocolMode) {
    guard mode != .off else { return nil }
    acceptsV1 = mode != .v2
    acceptsV2 = mode != .v1
  }

  /// - Parameter bytes: all bytes of the connection, from the first one. Parsing an incomplete
  ///   header again costs little: it examines at most 107 bytes in version 1, and 16 in version 2.
  package func parse(_ bytes: Span<UInt8>) -> ProxyParseResult {
    do throws(ProxyHeaderError) {
      guard let version = try Self.version(of: bytes) else {
        return .incomplete(needs: max(bytes.count + 1, bytesMin))
      }
      switch version {
      case .v1:
        guard acceptsV1 else { throw .wrongVersion }
        return try parseLine(bytes)
      case .v2:
        guard acceptsV2 else { throw .wrongVersion }
        return try parseBinaryHeader(bytes)
      }
    } catch {
      return .failed(error)
    }
  }

  /// Whether a stream begins with the signature of either version. For version 1, the five bytes
  /// `PROXY` are enough, because Vault also recognises a header by those alone.
  package static func signature(in bytes: Span<UInt8>) -> ProxySignature {
    do {
      return try version(of: bytes) == nil ? .undecided : .present
    } catch {
      return .absent
    }
  }

  /// The minimum length of a header in bytes: `PROXY UNKNOWN` with CRLF, or version 2 without
  /// addresses.
  private var bytesMin: Int { acceptsV1 ? lineBytesMin : fixedBytes }

  /// The version, recognised by the first bytes (§2.2); nil while there are too few.
  private static func version(
    of bytes: Span<UInt8>
  ) throws(ProxyHeaderError) -> ProxyHeader.Version? {
    if bytes.commonPrefix(with: "PROXY") == min(bytes.count, 5) {
      return bytes.count >= 5 ? .v1 : nil
    }
    for index in 0..<min(bytes.count, v2Signature.count) where bytes[index] != v2Signature[index] {
      throw unrecognisedSignature(bytes)
    }
    return bytes.count >= v2Signature.count ? .v2 : nil
  }

  /// What the client sent instead of a PROXY header. This helps the operator to find the side that
  /// is misconfigured.
  private static func unrecognisedSignature(_ bytes: Span<UInt8>) -> ProxyHeaderError {
    switch bytes[0] {
    case 0x16: .looksLikeTLS
    case UInt8(ascii: "A")...UInt8(ascii: "Z"): .looksLikeHTTP
    default: .notProxyHeader
    }
  }
}

package enum ProxySignature: Sendable {
  case present, absent
  /// The bytes so far are a prefix of a signature, like the `P` of `POST`.
  case undecided
}

package enum ProxyParseResult: Equatable, Sendable {
  /// The header is valid so far, but not complete. The whole header will have at least `needs`
  /// bytes, so the caller can safely wait for that many. `needs` is greater than the number of
  /// bytes passed.
  case incomplete(needs: Int)
  /// The header consists of the first `consumed` bytes. The parser has not read any byte after
  /// them.
  case complete(ProxyHeader, consumed: Int)
  /// The bytes are not the expected header, whatever follows.
  case failed(ProxyHeaderError)
}

/// Which PROXY header a listener requires. The header cannot be optional, because a client that
/// connects directly could then send one and claim any address (specification §2).
package enum ProxyProtocolMode: String, Sendable, CaseIterable {
  case off, v1, v2
  /// Version 1 or 2; their first bytes are different.
  case any
}

/// The content of a PROXY header.
///
/// The specification is haproxy's doc/proxy-protocol.txt. The section numbers in this module refer
/// to it.
package struct ProxyHeader: Equatable, Sendable {
  package enum Version: Sendable {
    case v1, v2
  }

  /// Who opened the connection.
  package enum Command: Sendable {
    /// The load balancer itself, usually for a health check. The real addresses of the connection
    /// apply (§2.2).
    case local
    /// A client, whose address is `source`.
    case proxy
    /// A client without a TCP address (v1 UNKNOWN, v2 UNSPEC, UDP, UNIX). The real addresses of the
    /// connection apply.
    case unknown
  }

  package var version: Version
  package var command: Command
  /// The address of the client; nil unless `command` is `proxy`.
  package var source: SocketAddress?
  /// The ID of the AWS PrivateLink endpoint through which the client came: letters, digits and `-`,
  /// at most 255 characters; nil if there is none.
  package var vpcEndpointID: String?

  package init(
    version: Version, command: Command, source: SocketAddress? = nil,
    vpcEndpointID: String? = nil
  ) {
    self.version = version
    self.command = command
    self.source = source
    self.vpcEndpointID = vpcEndpointID
  }
}

/// Why the first bytes of a connection are not the expected PROXY header. The listener closes the
/// connection without a response.
///
/// The raw value is the stable label in metrics, in snake_case.
package enum ProxyHeaderError: String, Error, Sendable, CaseIterable {
  case looksLikeTLS = "looks_like_tls"
  case looksLikeHTTP = "looks_like_http"
  case notProxyHeader = "not_proxy_header"
  case wrongVersion = "wrong_version"
  case tooLong = "too_long"

  // Version 1
  case malformedLine = "malformed_line"
  case invalidAddress = "invalid_address"
  case invalidPort = "invalid_port"

  // Version 2
  case unknownCommand = "unknown_command"
  case unknownFamily = "unknown_family"
  case shortAddresses = "short_addresses"
  case malformedTLV = "malformed_tlv"
  case wrongChecksum = "wrong_checksum"
  case invalidEndpointID = "invalid_endpoint_id"

  /// Whether the connection does not even begin like a header.
  package var isAbsence: Bool { [.looksLikeTLS, .looksLikeHTTP, .notProxyHeader].contains(self) }

  package var message: StaticString {
    switch self {
    case .looksLikeTLS: "no PROXY header: the connection begins with TLS"
    case .looksLikeHTTP: "no PROXY header: the connection begins with HTTP"
    case .notProxyHeader: "no PROXY header: the connection begins with something else"
    case .wrongVersion: "a PROXY header of a version that is not enabled"
    case .tooLong: "the PROXY header is too long"
    case .malformedLine: "the PROXY line is malformed"
    case .invalidAddress: "the PROXY line has an invalid address"
    case .invalidPort: "the PROXY line has an invalid port"
    case .unknownCommand: "the PROXY header has an unknown version or command"
    case .unknownFamily: "the PROXY header has an unknown address family or protocol"
    case .shortAddresses: "the PROXY header is too short for its addresses"
    case .malformedTLV: "the PROXY header has a malformed TLV"
    case .wrongChecksum: "the PROXY header has a wrong checksum"
    case .invalidEndpointID: "the PROXY header has an invalid VPC endpoint id"
    }
  }
}

/// The version 2 signature (§2.2): `\r\n\r\n\0\r\nQUIT\n`.
private let v2Signature: InlineArray<12, UInt8> = [
  0x0D, 0x0A, 0x0D, 0x0A, 0x00, 0x0D, 0x0A, 0x51, 0x55, 0x49, 0x54, 0x0A,
]

extension Span<UInt8> {
  /// How many bytes from `start` match `literal`.
  func commonPrefix(with literal: StaticString, from start: Int = 0) -> Int {
    var length = 0
    while start + length < count, length < literal.utf8CodeUnitCount {
      // A StaticString of several bytes points to constant memory. The loop condition compares its
      // length.
      let expected = unsafe literal.utf8Start[length]
      guard self[start + length] == expected else { break }
      length += 1
    }
    return length
  }

  /// The bytes of `range` as a string; they must be ASCII.
  func text(_ range: Range<Int>) -> String {
    String(decoding: range.map { self[$0] }, as: UTF8.self)
  }
}
