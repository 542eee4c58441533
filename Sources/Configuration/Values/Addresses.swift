import Sys

/// An IP address, or `localhost` for 127.0.0.1. No name is resolved.
struct IPAddress: OptionValue {
  static let valueName = "address"
  static let expected = "an IPv4 or IPv6 address, or localhost"
  private let address: SocketAddress

  init?(argument: String) {
    let host = argument.lowercased() == "localhost" ? "127.0.0.1" : argument
    guard let address = SocketAddress(numeric: host, port: 0) else { return nil }
    self.address = address
  }

  static func hint(forInvalid text: String) -> String? {
    TCPAddress(argument: text) == nil ? nil : "set the port with --port"
  }

  func with(port: UInt16) -> SocketAddress {
    var result = address
    result.port = port
    return result
  }
}

enum ListenAddress: OptionValue {
  case one(SocketAddress)
  /// `:port`, as in Go: every IPv4 and IPv6 address.
  case all(port: UInt16)
  case unix(UnixAddress)

  static let valueName = "address:port"
  static let expected = "an address and port such as 127.0.0.1:9090 or :9090, or unix:/PATH"

  init?(argument: String) {
    if argument.hasPrefix("unix:") {
      guard let path = UnixAddress(argument.dropFirst("unix:".count)) else { return nil }
      self = .unix(path)
      return
    }
    let parts = HostAndPort(argument)
    guard let port = parts.port.flatMap({ UInt16($0) }) else { return nil }
    let host = IPAddress(argument: String(parts.host))
    guard host != nil || parts.host.isEmpty else { return nil }
    self = host.map { .one($0.with(port: port)) } ?? .all(port: port)
  }
}

struct TCPAddress: OptionValue {
  static let valueName = ListenAddress.valueName
  static let expected =
    "an address and port such as 127.0.0.1:9090 or :9090; it cannot be a Unix socket"
  let value: ListenAddress

  init?(argument: String) {
    guard !argument.hasPrefix("unix:"), let value = ListenAddress(argument: argument) else {
      return nil
    }
    self.value = value
  }
}

struct Network: OptionValue {
  static let valueName = "cidr"
  static let expected = "an IP address or a CIDR block"
  let value: AddressBlock

  init?(argument: String) {
    guard let value = AddressBlock(argument) else { return nil }
    self.value = value
  }
}
