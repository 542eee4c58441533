import Configuration
import Sys

/// The daemon's settings as given to `vault-redirector-setup`, completed by those that a production
/// service needs, and validated.
struct SetupRequest {
  /// A setting that applies unless its flag is given.
  struct Default {
    let key: OptionKey
    let value: String
    /// Becomes a comment in the environment file.
    let reason: String
  }

  static let commandFlags: [OptionKey] = [
    .checkConfig, .checkReplacement, .printTarget, .diagnose, .json, .version,
  ]

  let arguments: SetupArguments
  /// That of the last run; nil if there is none.
  let stored: StoredCommand?
  let command: WholeCommand
  let defaults: [Default]
  /// With the paths as they were given.
  let configuration: DaemonConfiguration
  /// The names of the shell's variables that `--update` has left out.
  let unusedVariables: [String]

  /// - Parameter pinned: the cluster that the service is pinned to now.
  init(
    _ arguments: SetupArguments, environment: [String: String], pinned: String?, host: any Host
  ) throws(CommandError) {
    self.arguments = arguments
    stored = try StoredCommand(on: host)
    guard arguments.isUpdate else {
      command = try WholeCommand(arguments, environment: environment)
      (defaults, configuration) = try Self.complete(command, pinned: pinned, host: host)
      unusedVariables = []
      try checkUnset()
      return
    }
    let update = try SetupUpdate(arguments, of: stored, host.layout)
    command = update.command
    do {
      (defaults, configuration) = try Self.complete(command, pinned: pinned, host: host)
      try update.checkVariables(against: configuration)
    } catch {
      throw update.explaining(error)
    }
    unusedVariables = update.unusedVariables(in: environment, beside: configuration)
    try checkUnset()
  }

  func origin(of variable: String) -> ClientFile.Origin {
    if !arguments.isUpdate { return .environment }
    return arguments.variables[variable] == nil ? .storedCommand : .argument
  }

  /// Otherwise an `--unset` that was left in a playbook would silently undo a later setting.
  private func checkUnset() throws(CommandError) {
    var given = command.settings.all.map { SettingName.option($0.key) }
    given += configuration.clientVariables.map { .clientVariable($0.name) }
    if !command.redirectors.isEmpty { given.append(.pause) }
    guard let name = given.first(where: arguments.unset.contains) else { return }
    let place = arguments.isUpdate ? "this command" : "this command, or its environment,"
    throw .usage("--unset", "\(place) also sets \(name); leave one of the two out")
  }

  private static func complete(_ command: WholeCommand, pinned: String?, host: any Host)
    throws(CommandError) -> (defaults: [Default], configuration: DaemonConfiguration)
  {
    var environment = command.variables
    let given = command.settings
    if let error = given.firstError { throw error }
    if let flag = Self.commandFlags.first(where: { given[$0] != nil }) {
      throw given.locate(.usage(flag, "is a command of vault-redirector, and no setting"))
    }
    for (slot, source) in zip(host.layout.slots, given.pairs)
    where !slot.paths.allSatisfy(host.exists) {
      // Without both copies, only the source of these files can be validated.
      for client in ClientPair.all(in: environment) where client.isEither(slot, or: source) {
        environment[client.chain.variable] = source.chain
        environment[client.key.variable] = source.key
      }
    }
    let defaults = Self.defaults(for: command, given, pinned: pinned).filter { candidate in
      given.values(of: candidate.key).isEmpty
    }
    let settings = Settings(
      arguments: defaults.map { "\($0.key)=\($0.value)" } + command.daemonArguments,
      environment: environment)
    let configuration = try DaemonConfiguration(settings)
    do { try Self.check(configuration) } catch { throw settings.locate(error) }
    return (defaults, configuration)
  }

  private static func defaults(
    for command: WholeCommand, _ given: Settings, pinned: String?
  ) -> [Default] {
    let balancer = command.balancer
    var defaults: [Default] = []
    func add(_ key: OptionKey, _ value: String, _ reason: String) {
      defaults.append(Default(key: key, value: value, reason: reason))
    }

    add(.verbose, "1", "Log info messages too, and not only warnings and errors.")
    add(
      .drainDelay, "\(balancer.drainSeconds)",
      "A stop keeps serving until the load balancer (\(balancer.rawValue)) has moved on.")
    if !(given.usesProxyProtocol && balancer.sendsProxyHeaderInChecks) {
      add(.healthListen, ":8081", "Health checks on this port never queue behind clients.")
    }
    if !balancer.failsOpen {
      add(
        .healthStale, "0",
        "This load balancer serves nobody once all checks fail, so they pass while redirects work.")
    }
    if command.redirectors.isEmpty {
      add(.admin, "127.0.0.1:9090", "The status page and /metrics.")
    } else {
      add(.admin, ":9090", "The status page, /metrics and POST /pause.")
      add(.adminAllowRemote, "true", "For --pause. The port has no authentication.")
    }
    if given[.certPath] != nil, given[.ticketKeyFile] == nil {
      add(
        .ticketKeyState, "/run/vault-redirector/ticket-keys",
        "Clients resume their TLS sessions after a restart.")
    }
    if given[.passthroughListen] != nil {
      // Written although it is the default, so that a rollback keeps it.
      add(.passthroughProxyProtocol, "v2", "Vault sees the address of each passthrough client.")
    }

    var probesNodes = given[.vaultAddr] != nil || given[.vaultSeed] != nil
    if !probesNodes {
      // `--verify-target` verifies a certificate, which an http target does not have.
      let template = given[.targetTemplate]?.value?.lowercased()
      let canVerify = template?.hasPrefix("https:") ?? (given[.https] != nil)
      if canVerify {
        add(
          .verifyTarget, "true", "Probes notice a failover before Consul does, and without it.")
      }
      let explicit = given.all.first { $0.key == .verifyTarget }
      probesNodes = explicit.map { !$0.isOff } ?? canVerify
    }
    // A later run must not follow the addresses to another cluster, or forget it while it is down.
    if probesNodes, let pinned { add(.clusterId, pinned, clusterComment) }
    return defaults
  }

  static let clusterComment =
    "Only this cluster gets clients. If you replace it, run set-up with --cluster-id NEW_ID."

  private static func check(_ configuration: DaemonConfiguration) throws(CommandError) {
    if let error = HostCheck(configuration).errors.first { throw error }
    for endpoint in configuration.endpoints {
      if endpoint.unixAddress == nil, endpoint.address.port == 0 {
        throw .usage(endpoint.flags.last ?? "--port", "a service needs a fixed port, not 0")
      }
    }
  }
}
