package import Sys

/// Where a listener gets its socket: from an address to bind, or by socket activation.
package struct Endpoint {
  /// The raw value names the listener in the log.
  package enum Name: String, CaseIterable {
    case `public`, passthrough, admin, health
  }

  package enum Source {
    case address
    /// Every IPv4 and IPv6 address.
    case dualStack
    case unix(UnixAddress)
    case activated(ActivatedSocket)
  }

  package let name: Name
  package let address: SocketAddress
  package let source: Source
  /// The options that configure this endpoint; none for an activated socket.
  package let flags: [String]

  /// The path or abstract name of a Unix socket that this process creates.
  package var unixAddress: UnixAddress? { if case .unix(let path) = source { path } else { nil } }

  package func cannotListen(_ cause: SystemError) -> CommandError {
    error(.osError, "cannot listen on \(unixAddress?.description ?? address.description): \(cause)")
  }

  package var isDualStack: Bool { if case .dualStack = source { true } else { false } }

  private func error(_ exitCode: ExitCode, _ reason: String) -> CommandError {
    var subject = flags.joined(separator: ", ")
    if case .activated(let socket) = source { subject = socket.label }
    return CommandError(exitCode: exitCode, message: "\(subject): \(reason)", flags: flags)
  }
}

extension Endpoint {
  /// The endpoints of all listeners, the public ones first.
  static func all(
    _ options: Options, environment: [String: String]
  ) throws(CommandError) -> [Endpoint] {
    let given = options.listeners
    var all = try ActivatedSocket.all(environment: environment).map { socket throws(CommandError) in
      try Endpoint(socket, hasTLS: !options.tls.certPath.isEmpty)
    }
    if !all.contains(where: { $0.name == .public }) {
      let port = UInt16(given.port.value)
      if given.bind.isEmpty { all.append(Endpoint(.public, .all(port: port), flags: "--port")) }
      all += given.bind.map {
        Endpoint(.public, .one($0.with(port: port)), flags: "--bind", "--port")
      }
    }
    if let admin = given.admin { all.append(Endpoint(.admin, admin, flags: "--admin")) }
    if let health = given.healthListen?.value {
      all.append(Endpoint(.health, health, flags: "--health-listen"))
    }
    if let address = options.passthrough.passthroughListen?.value {
      all.append(Endpoint(.passthrough, address, flags: "--passthrough-listen"))
    }
    all = Name.allCases.flatMap { name in all.filter { $0.name == name } }
    for (index, endpoint) in all.enumerated() {
      if endpoint.name == .admin, !endpoint.address.isLoopback, !given.adminAllowRemote {
        throw endpoint.error(
          .usage,
          "\(endpoint.address.host) is not a loopback address; --admin-allow-remote permits it")
      }
      if all[..<index].contains(where: endpoint.overlaps) {
        throw endpoint.error(.usage, "another listener already has \(endpoint.address)")
      }
    }
    return all
  }

  private init(_ name: Name, _ listen: ListenAddress, flags: String...) {
    self.name = name
    self.flags = flags
    switch listen {
    case .one(let one):
      address = one
      source = .address
    case .all(let port):
      address = SocketAddress(ipv6High: 0, low: 0, port: port)
      source = .dualStack
    case .unix(let path):
      address = .unix
      source = .unix(path)
    }
  }

  private func overlaps(_ other: Endpoint) -> Bool {
    guard address.port != 0, address.port == other.address.port else { return false }
    let sharesFamily = isDualStack || other.isDualStack || address.family == other.address.family
    let hasWildcard = address.isUnspecified || other.address.isUnspecified
    return sharesFamily && (hasWildcard || address == other.address)
  }

  /// The values of `FileDescriptorName=` in a socket unit.
  private static let names: KeyValuePairs<String, Name> = [
    "https": .public, "http": .public, "admin": .admin, "health": .health,
    "passthrough": .passthrough,
  ]

  private init(_ socket: ActivatedSocket, hasTLS: Bool) throws(CommandError) {
    func invalid(_ reason: String) -> CommandError {
      CommandError(exitCode: .usage, message: "\(socket.label): \(reason)")
    }
    guard let name = Self.names.first(where: { $0.key == socket.name })?.value else {
      throw invalid(
        "set FileDescriptorName= in its unit to \(Self.names.map(\.key).joined(separator: ", "))")
    }
    if socket.kind == .connection { throw invalid("does not listen: set Accept=no in its unit") }
    guard socket.kind == .listening, let address = socket.address,
      name == .admin || address.family != .unix
    else {
      throw invalid("is not TCP: set ListenStream= in its unit to a port, or an address and a port")
    }
    if name == .public, hasTLS != (socket.name == "https") {
      throw invalid(
        hasTLS
          ? "is for plain HTTP: remove --cert-path, or set FileDescriptorName=https in its unit"
          : "needs --cert-path: add it, or set FileDescriptorName=http in its unit")
    }
    self.init(name: name, address: address, source: .activated(socket), flags: [])
  }
}

extension ActivatedSocket {
  fileprivate var label: String { "systemd's socket `\(name)`" }
}
