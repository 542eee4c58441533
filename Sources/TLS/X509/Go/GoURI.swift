import Glibc

/// A URI that Go accepts among a certificate's alternative names. Go's syntax differs from RFC 3986
/// in both directions: a path may have a space, but a host may not end in a dot.
struct GoURI {
  private typealias Bytes = ArraySlice<UInt8>

  /// The host without its port; nil if there is none, or it is an IP address.
  private(set) var domain: ArraySlice<UInt8>?

  init?(_ text: ArraySlice<UInt8>) {
    let (reference, fragment) = Self.cut(text, at: "#")
    guard text.isASCII, !reference.contains(where: { $0 < 0x20 || $0 == 0x7F }),
      Self.hasValidEscapes(fragment ?? [])
    else { return nil }
    let (scheme, rest) = Self.splitScheme(Self.cut(reference, at: "?").before)
    let firstSegment = Self.cut(rest, at: "/").before
    // Nothing is checked in an opaque URI, such as a URN.
    if !scheme.isEmpty, !firstSegment.isEmpty { return }
    guard !firstSegment.contains(UInt8(ascii: ":")), Self.hasValidEscapes(rest) else { return nil }
    guard rest.starts(with: "//".utf8) else { return }

    let authority = Self.cut(rest.dropFirst(2), at: "/").before
    var hostAndPort = authority
    if let at = authority.lastIndex(of: UInt8(ascii: "@")) {
      guard authority[..<at].isAlphanumeric(or: "-._:~!$&'()*+,;=%@") else { return nil }
      hostAndPort = authority[at...].dropFirst()
    }
    guard hostAndPort.isDomain else { return nil }
    if hostAndPort.first == UInt8(ascii: "[") {
      guard Self.isIPv6Literal(hostAndPort.dropFirst()) else { return nil }
      return
    }

    // Go allows several colons in the host and port, except for http and https.
    let colon = UInt8(ascii: ":")
    let isWeb = ["http", "https"].contains(scheme.text.lowercased())
    let end = isWeb ? hostAndPort.firstIndex(of: colon) : hostAndPort.lastIndex(of: colon)
    let host = hostAndPort[..<(end ?? hostAndPort.endIndex)]
    let unescaped = Array(host).replacing("%25".utf8, with: [])[...]
    guard Self.isOptionalPort(hostAndPort[host.endIndex...]),
      unescaped.isAlphanumeric(or: "-._~!$&'()*+,;=:]<>\"")
    else { return nil }
    if !host.isEmpty, host.isDomain, !host.contains(colon), !host.isIPAddress { domain = host }
  }

  private static func cut(_ text: Bytes, at separator: Unicode.Scalar) -> (
    before: Bytes, after: Bytes?
  ) {
    guard let index = text.firstIndex(of: UInt8(ascii: separator)) else { return (text, nil) }
    return (text[..<index], text[index...].dropFirst())
  }

  private static func splitScheme(_ text: Bytes) -> (scheme: Bytes, rest: Bytes) {
    let (scheme, rest) = cut(text, at: ":")
    guard let rest, let first = scheme.first, isalpha(Int32(first)) != 0,
      scheme.isAlphanumeric(or: "+-.")
    else { return ([], text) }
    return (scheme, rest)
  }

  private static func hasValidEscapes(_ text: Bytes) -> Bool {
    let escapes = text.split(separator: UInt8(ascii: "%"), omittingEmptySubsequences: false)
    return escapes.dropFirst().allSatisfy { escape in
      escape.prefix(2).count { isxdigit(Int32($0)) != 0 } == 2
    }
  }

  /// - Parameter text: what follows the opening bracket.
  private static func isIPv6Literal(_ text: Bytes) -> Bool {
    let (literal, port) = cut(text, at: "]")
    let (address, zone) = cut(literal, at: "%")
    guard let port, isOptionalPort(port) else { return false }
    if let zone, !zone.starts(with: "25".utf8) || zone.count == 2 { return false }
    return address.contains(UInt8(ascii: ":")) && address.isIPAddress
  }

  private static func isOptionalPort(_ text: Bytes) -> Bool {
    guard let first = text.first else { return true }
    return first == UInt8(ascii: ":") && text.dropFirst().allSatisfy { isdigit(Int32($0)) != 0 }
  }
}
