import Redirect
import Sys

/// A URL split at `://` and at the path. Unlike `URLComponents`, it accepts `host:port` alone and a
/// template's placeholders, and rewrites nothing.
struct URLParts {
  /// The scheme in lower case; nil if the text has no `://`.
  let scheme: String?
  let authority: Substring
  /// The path, including any query and fragment, without trailing slashes.
  private(set) var path: Substring

  init(_ text: String) {
    let head = text.prefix { $0 != ":" }
    let hasScheme = text[head.endIndex...].hasPrefix("://")
    let rest = hasScheme ? text[head.endIndex...].dropFirst(3) : text[...]
    scheme = hasScheme ? head.lowercased() : nil
    authority = rest.prefix { $0 != "/" }
    path = rest[authority.endIndex...]
    while path.hasSuffix("/") { path.removeLast() }
  }

  var httpScheme: RedirectTarget.Scheme? { scheme.flatMap(RedirectTarget.Scheme.init) }

  /// The scheme, host and port of an HTTP URL; nil if they are not usable.
  var origin: RedirectTarget? {
    guard let scheme = httpScheme, let (host, port) = hostAndPort(authority) else { return nil }
    return RedirectTarget(scheme: scheme, host: host, port: port ?? (scheme == .https ? 443 : 80))
  }
}

/// `text` with everything but unreserved characters percent-encoded (RFC 3986 §2.3).
func percentEncoded(_ text: String) -> String {
  var result = ""
  for byte in text.utf8 {
    let scalar = Unicode.Scalar(byte)
    if scalar.properties.isAlphabetic && byte < 0x80 || (0x30...0x39).contains(byte)
      || "-._~".unicodeScalars.contains(scalar)
    {
      result.unicodeScalars.append(scalar)
    } else {
      result += "%" + hexadecimal([byte]).uppercased()
    }
  }
  return result
}

/// Reads `host`, `host:port`, `[address]` or `[address]:port`; nil if the text is anything else. A
/// name has only letters, digits, `.`, `-` and `_`.
func hostAndPort(_ text: some StringProtocol) -> (host: String, port: UInt16?)? {
  let parts = HostAndPort(text)
  let host = parts.bareHost
  guard parts.hasValidBrackets else { return nil }
  if parts.isBracketed, SocketAddress(numeric: host, port: 0) == nil { return nil }
  var port: UInt16?
  if let portText = parts.port {
    // UInt16's own parser would accept a sign.
    guard portText.utf8.allSatisfy({ (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }),
      let number = UInt16(portText), number > 0
    else { return nil }
    port = number
  }
  let isHost = host.allSatisfy { character in
    character.isASCII && (character.isLetter || character.isNumber || ".-_:".contains(character))
  }
  guard !host.isEmpty, isHost else { return nil }
  return (host: host, port: port)
}

/// A host as written in a URL (RFC 3986 §3.2.2).
func bracketed(_ host: String) -> String {
  host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]" : host
}
