import Sys

/// A subject alternative name by which clients reach a server. The type matters: a client that
/// connects to an IP address does not look for it among the DNS names (RFC 9525 §6.4).
enum HostName: Equatable, CustomStringConvertible {
  /// In lower case; may be a wildcard.
  case dns(String)
  /// In its canonical text.
  case ip(String)

  /// Reads a name as OpenSSL prints it; nil for any other type, such as a URI.
  init?(printed name: String) {
    let value = name.drop { $0 != ":" }.dropFirst().lowercased()
    if name.hasPrefix("DNS:") {
      self = .dns(value)
    } else if name.hasPrefix("IP Address:") {
      self = .ip(SocketAddress(numeric: value, port: 0)?.host ?? value)
    } else {
      return nil
    }
  }

  var description: String {
    switch self {
    case .dns(let name): name
    case .ip(let address): "IP:\(address)"
    }
  }

  /// Whether this name can replace `old` in a renewal without locking out clients.
  func replaces(_ old: HostName) -> Bool { self == old || isWildcard(for: old) || corrects(old) }

  func isWildcard(for other: HostName) -> Bool {
    guard case .dns(let name) = other else { return false }
    return self == .dns("*" + name.drop { $0 != "." })
  }

  /// Whether `other` is this IP address, issued as a DNS name by mistake.
  func corrects(_ other: HostName) -> Bool {
    guard case .ip(let address) = self, case .dns(let name) = other else { return false }
    return SocketAddress(numeric: name, port: 0)?.host == address
  }
}
