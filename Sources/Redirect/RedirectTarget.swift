/// Where clients are sent. Scheme, host and port are valid, and can be written into a response as
/// they are.
package struct RedirectTarget: Hashable, Sendable {
  package enum Scheme: String, Sendable {
    case http, https
  }

  package let scheme: Scheme
  /// A DNS name, an IPv4 address, or an IPv6 address without brackets.
  package let host: String
  package let port: UInt16

  /// Nil if `port` is 0, or if `host` is not valid in a URL (RFC 3986 §3.2.2: letters, digits, `-`,
  /// `.`, `_`, or an IPv6 address).
  package init?(scheme: Scheme, host: String, port: UInt16) {
    guard port > 0, Self.isValid(host: host) else { return nil }
    self.scheme = scheme
    self.host = host
    self.port = port
  }

  private static func isValid(host: String) -> Bool {
    let bytes = Array(host.utf8)
    guard !bytes.isEmpty, bytes.count <= 253 else { return false }
    let isIPv6 = bytes.contains(UInt8(ascii: ":"))
    return bytes.allSatisfy { byte in
      switch byte {
      case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."): true
      case UInt8(ascii: "a")...UInt8(ascii: "f"), UInt8(ascii: "A")...UInt8(ascii: "F"): true
      case UInt8(ascii: ":"): isIPv6
      case UInt8(ascii: "g")...UInt8(ascii: "z"), UInt8(ascii: "G")...UInt8(ascii: "Z"),
        UInt8(ascii: "-"), UInt8(ascii: "_"):
        !isIPv6
      default: false
      }
    }
  }

  /// `host:port`, with an IPv6 address in brackets (RFC 3986 §3.2.2).
  package var authority: String {
    host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]:\(port)" : "\(host):\(port)"
  }

  /// `https://host:port`
  package var origin: String { "\(scheme.rawValue)://\(authority)" }
}
