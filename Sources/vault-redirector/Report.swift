import Discovery
import Glibc
import Sys
import TLS
import Telemetry

/// What the program prints before it exits, if it does not serve.
struct Report {
  /// How long `--check-config` waits for Consul and the nodes.
  private static let reachTime = Duration.seconds(3)

  /// The text to print, with its line ends.
  let text: String
  let exitCode: ExitCode

  /// Implements `--check-config`: checks all options, the files that they name, and the addresses,
  /// but listens on none. Reports each error and each warning, or else the TLS settings that would
  /// be in force, one line each. The exit code is 0, or 78 if something is wrong; warnings do not
  /// change it.
  ///
  /// On a terminal, it also warns if Consul or the nodes give no active node. Elsewhere nobody
  /// waits for them: before each start of a service, for example.
  init(
    checking options: Result<Options, StartupError>, settings: Settings,
    environment: [String: String]
  ) {
    var errors: [String] = []
    func note(_ error: StartupError) {
      let line = "error: \(settings.located(error).message)"
      if !errors.contains(line) { errors.append(line) }
    }
    func attempt<Value>(_ body: () throws(StartupError) -> Value) -> Value? {
      do {
        return try body()
      } catch {
        note(error)
        return nil
      }
    }
    let named = attempt { () throws(StartupError) in
      try options.get().withCredentials(from: environment)
    }
    guard let options = named else {
      Options.wrongValues(settings).forEach(note)
      self.init(errors, .configuration)
      return
    }
    var warnings: [String] = []
    var facts = ["TLS: none, the port speaks plain HTTP"]
    let configuration = attempt { () throws(StartupError) in
      try Configuration(options, environment: environment)
    }
    if configuration == nil {
      // An error there hides those that would come after it.
      _ = attempt { () throws(StartupError) in
        do throws(DiscoveryError) {
          _ = try DiscoveryConfiguration(options, environment: environment)
        } catch {
          throw StartupError(discovery: error)
        }
      }
    }
    let tls = attempt { () throws(StartupError) in try TLSConfiguration(options) }
    if let tls = tls ?? nil {
      if let context = attempt({ () throws(StartupError) in try Self.load(tls) }) {
        warnings += context.warnings(at: WallClock.now()).map { "\($0)" }
        facts = context.describe()
      } else {
        for error in tls.fileErrors { note(StartupError(tls: error, in: tls)) }
      }
      warnings += Self.ticketStateFindings(tls)
    }
    if let configuration {
      warnings = configuration.findings + warnings
      for place in configuration.places {
        _ = attempt { () throws(StartupError) in
          if let finding = try Self.check(place) { warnings.append(finding) }
        }
      }
      if errors.isEmpty, isatty(STDOUT_FILENO) == 1 {
        warnings += Self.reach(configuration.discovery)
      }
    }
    warnings = warnings.map { "warning: \($0)" }
    if errors.isEmpty {
      self.init(warnings + facts, .success)
    } else {
      self.init(errors + warnings, .configuration)
    }
  }

  /// Implements `--print-target`: asks once which node is active, and reports the nodes, the
  /// selected one and the reason. The exit code is 0, or 69 if clients would be sent to no node.
  ///
  /// This takes as long as the slowest of Consul or the nodes, but at most 15 seconds.
  ///
  /// - Throws: wrong use, or a file that cannot be read or used.
  init(ofTarget options: Options, environment: [String: String]) throws(StartupError) {
    let configuration = try Configuration(options, environment: environment)
    var discovery = configuration.discovery
    // These addresses are not bound here, but a daemon with the same options would refuse to
    // redirect to its own listeners.
    discovery.targets.listeners = configuration.places.map(\.address)
    // Many nodes need many descriptors. Where this fails, the report names the nodes that could not
    // be asked.
    try? FileDescriptor.raiseLimit()
    // The report contains everything, so nothing is logged.
    let table = NodeTable.ask(discovery, log: .silent)
    text = options.discovery.json ? table.json : table.text
    exitCode = table.target == nil ? .unavailable : .success
  }

  /// Creates a report of these lines.
  init(_ lines: [String], _ exitCode: ExitCode) {
    text = lines.joined(separator: "\n") + "\n"
    self.exitCode = exitCode
  }

  private static func load(_ tls: TLSConfiguration) throws(StartupError) -> TLSContext {
    do {
      return try tls.load(tickets: TicketKeyRing())
    } catch {
      throw StartupError(tls: error, in: tls)
    }
  }

  private static func ticketStateFindings(_ tls: TLSConfiguration) -> [String] {
    guard let path = tls.ticketStatePath,
      let finding = TicketKeyState.check(path: path, at: WallClock.now())
    else { return [] }
    return ["--ticket-key-state: \(finding)"]
  }

  /// Whether this machine has the address, and this user may listen there. If the port is in use,
  /// that may be by the process that is to be replaced.
  ///
  /// - Returns: a warning, if another user could be right.
  /// - Throws: why nobody could listen there.
  private static func check(_ place: ListenerPlace) throws(StartupError) -> String? {
    var name = place.address.description
    do {
      switch place.source {
      case .manager: break
      case .file(let file):
        name = file.description
        try file.check()
      case .address(let isDualStack):
        // Each host has IPv4.
        let address = isDualStack ? SocketAddress(ipv4: 0, port: place.address.port) : place.address
        name = address.description
        try address.checkBindable()
      }
      return nil
    } catch {
      let message = "\(place.option): cannot listen on \(name): \(error)"
      switch error.code {
      case EADDRINUSE where place.file == nil: return nil
      // A service may run as another user, and systemd makes its directory at the start.
      case EACCES where place.file != nil: return message
      case ENOENT where place.file != nil: return message
      case EACCES: return message + ": a service needs CAP_NET_BIND_SERVICE for this port"
      default: throw StartupError(exitCode: .osError, message: message)
      }
    }
  }

  /// A warning if no active node is found in a short time.
  private static func reach(_ discovery: DiscoveryConfiguration) -> [String] {
    let table = NodeTable.ask(discovery, log: .silent, timeLimit: reachTime)
    guard table.target == nil else { return [] }
    return ["no active node: \(table.reason ?? ""); --print-target tells more"]
  }
}
