/// Splits `host`, `host:port`, `[address]` or `[address]:port`. It validates nothing, because each
/// caller has its own rules: a template has placeholders, and a listener may have no host.
package struct HostAndPort {
  /// The host as written, with any brackets.
  package let host: Substring
  /// What follows the last colon outside brackets; nil without one.
  package let port: Substring?

  package init(_ text: some StringProtocol) {
    let text = String(text)
    if let colon = text.lastIndex(of: ":"), !text[colon...].contains("]") {
      host = text[..<colon]
      port = text[colon...].dropFirst()
    } else {
      host = text[...]
      port = nil
    }
  }

  package var isBracketed: Bool { host.hasPrefix("[") && host.hasSuffix("]") }

  package var bareHost: String { String(isBracketed ? host.dropFirst().dropLast() : host) }

  /// Whether the host has brackets if, and only if, it has colons (RFC 3986 §3.2.2).
  package var hasValidBrackets: Bool { bareHost.contains(":") == isBracketed }
}
