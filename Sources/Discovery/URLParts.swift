import Redirect
import Sys

/// A URL split at `://` and at the path. Unlike `URLComponents`, it accepts `host:port` alone and a
/// template's placeholders, and rewrites nothing.
struct URLParts {
  /// In lower case; nil without `://`.
  let scheme: String?
  let authority: Substring
  /// With any query and fragment, and without slashes at the end.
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

/// Refuses addresses with a password. Call it with a whole list, before an error can quote a part
/// of it: a comma in a password splits it, and the rest of it looks like another address.
///
/// - Throws: `.invalid`, naming `option`.
package func refusePasswords(
  in addresses: [String], option: String
) throws(DiscoveryError) {
  // The path of a Unix socket may have any character.
  guard addresses.contains(where: { $0.contains("@") && !$0.lowercased().hasPrefix("unix:") })
  else { return }
  let hint = option.hasPrefix("CONSUL_") ? ", and put those into CONSUL_HTTP_AUTH" : ""
  throw .invalid(
    option: option, reason: "an address has an @; write it without a user and a password" + hint)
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
      let digits = String(byte, radix: 16, uppercase: true)
      result += "%" + (digits.utf8.count == 1 ? "0" : "") + digits
    }
  }
  return result
}

/// Whether `text` is visible ASCII and spaces (RFC 9110 §5.5), and so cannot end a field and start
/// another.
func isFieldValue(_ text: String) -> Bool {
  text.utf8.allSatisfy { $0 >= 0x20 && $0 <= 0x7e }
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

extension Duration {
  /// Rounded towards zero; at most 292 years.
  var wholeMilliseconds: Int { Int(wholeNanoseconds / 1_000_000) }
}

/// False if there are none.
func areLoopback(_ hosts: [String]) -> Bool {
  !hosts.isEmpty && hosts.allSatisfy { SocketAddress(numeric: $0, port: 0)?.isLoopback == true }
}
