import Frontend
import Sys

/// Where a listener gets its socket from: an address to bind, or the service manager.
struct ListenerPlace {
  enum Source {
    /// Has both IPv4 and IPv6 if `isDualStack`.
    case address(isDualStack: Bool)
    case file(UnixAddress)
    case manager(ActivatedSocket)
  }

  let name: Listener.Name
  /// The options that name it, or the socket's name in its unit.
  let option: String
  let address: SocketAddress
  let source: Source

  /// The file or name of a Unix socket that this process makes.
  var file: UnixAddress? { if case .file(let file) = source { file } else { nil } }

  /// The places of all listeners, those for clients first.
  ///
  /// - Throws: wrong use, with the option or the setting of a socket's unit that is wrong.
  static func all(
    _ options: Options, environment: [String: String]
  ) throws(StartupError) -> [ListenerPlace] {
    var places: [ListenerPlace] = []
    for socket in ActivatedSocket.all(environment: environment) {
      places.append(try ListenerPlace(socket, options))
    }
    // `refuseIneffective` has refused options for listeners that are there already.
    if !places.contains(where: { $0.name == .public }) { places += try clients(options) }
    let listening = options.listening
    if let text = listening.admin { places.append(try admin(text, listening)) }
    if let text = listening.healthListen {
      places.append(try ListenerPlace(.health, option: "--health-listen", text))
    }
    places = Listener.Name.allCases.flatMap { name in places.filter { $0.name == name } }
    try refuseCollisions(places)
    return places
  }

  private init(
    _ name: Listener.Name, option: String, _ address: SocketAddress,
    _ source: Source = .address(isDualStack: false)
  ) {
    self.name = name
    self.option = option
    self.address = address
    self.source = source
  }

  private static func clients(_ options: Options) throws(StartupError) -> [ListenerPlace] {
    let port = options.inherited.port
    if options.listening.bind.isEmpty {
      let all = SocketAddress(ipv6High: 0, low: 0, port: port)
      return [ListenerPlace(.public, option: "--port", all, .address(isDualStack: true))]
    }
    var places: [ListenerPlace] = []
    for text in options.listening.bind {
      guard let address = SocketAddress(numeric: text, port: port) else {
        throw .usage("--bind", "`\(text)` is not an IPv4 or IPv6 address")
      }
      places.append(ListenerPlace(.public, option: "--bind, --port", address))
    }
    return places
  }

  private static func admin(
    _ text: String, _ options: ListeningOptions
  ) throws(StartupError) -> ListenerPlace {
    let option = "--admin"
    if text.hasPrefix("unix:") {
      guard let file = UnixAddress(text.dropFirst("unix:".count)) else {
        throw .usage(
          option, "`\(text)` is not unix:/PATH or unix:@NAME with at most 107 bytes after the colon"
        )
      }
      return ListenerPlace(.admin, option: option, .unix, .file(file))
    }
    let place = try ListenerPlace(.admin, option: option, text)
    guard place.address.isLoopback || options.adminAllowRemote else {
      throw .usage(
        option, "\(place.address.host) is not a loopback address; --admin-allow-remote permits it")
    }
    return place
  }

  private init(
    _ name: Listener.Name, option: String, _ text: String
  ) throws(StartupError) {
    guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]),
      let address = SocketAddress(numeric: text[..<colon], port: port)
    else { throw .usage(option, "`\(text)` is not an address and a port, as in 127.0.0.1:9090") }
    self.init(name, option: option, address)
  }

  /// Refuses an address on which another listener already receives all connections.
  private static func refuseCollisions(_ places: [ListenerPlace]) throws(StartupError) {
    for (index, place) in places.enumerated() where place.address.port != 0 {
      let one = place.address
      let isTaken = places[..<index].contains { earlier in
        let other = earlier.address
        let hasBoth = if case .address(isDualStack: true) = earlier.source { true } else { false }
        return other.port == one.port && (hasBoth || other.family == one.family)
          && (other == one || other.isUnspecified || one.isUnspecified)
      }
      if isTaken { throw .usage(place.option, "another listener already has \(one)") }
    }
  }
}

// MARK: - Sockets from the service manager

extension ListenerPlace {
  /// The names that a socket's unit can give it. The first two are for clients.
  private static let names: KeyValuePairs<String, Listener.Name> = [
    "https": .public, "http": .public, "admin": .admin, "health": .health,
  ]

  /// Judges a socket by the name and the kind that its unit gives it.
  private init(_ socket: ActivatedSocket, _ options: Options) throws(StartupError) {
    let option = "systemd's socket `\(socket.name)`"
    guard let name = Self.names.first(where: { $0.key == socket.name })?.value else {
      throw .usage(
        option,
        "set FileDescriptorName= in its unit to \(Self.names.map(\.key).joined(separator: ", "))")
    }
    guard socket.kind != .connection else {
      throw .usage(option, "does not listen: set Accept=no in its unit")
    }
    guard socket.kind == .listening, let address = socket.address,
      name == .admin || address.family != .unix
    else {
      throw .usage(
        option, "not for TCP: set ListenStream= in its unit to a port, or an address and a port")
    }
    let hasTLS = !options.inherited.certPath.isEmpty
    if name == .public, hasTLS != (socket.name == "https") {
      throw .usage(
        option,
        hasTLS
          ? "is without TLS: remove --cert-path, or set FileDescriptorName=https in its unit"
          : "needs --cert-path: add it, or set FileDescriptorName=http in its unit")
    }
    guard name != .admin || address.isLoopback || options.listening.adminAllowRemote else {
      throw .usage(
        option,
        "\(address.host) is not a loopback address: set another ListenStream= in its unit, "
          + "or permit it with --admin-allow-remote")
    }
    self.init(name, option: option, address, .manager(socket))
  }
}
