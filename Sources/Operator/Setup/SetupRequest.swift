import Configuration
import Sys

/// The settings that a run of `vault-redirector-setup` asks for, with their defaults, and validated.
struct SetupRequest {
  static let commandFlags: [OptionKey] = [
    .checkConfig, .checkReplacement, .printTarget, .diagnose, .json, .version,
  ]

  let arguments: SetupArguments
  /// Those of the last run; nil if there is none.
  let stored: HostSettings?
  /// Those that are in effect, with the paths as they were given.
  let settings: HostSettings
  let configuration: DaemonConfiguration
  let balancer: Balancer

  /// - Parameter pinned: the cluster that the service is pinned to now.
  init(_ arguments: SetupArguments, shell: [String: String], pinned: String?, host: any Host)
    throws(CommandError)
  {
    self.arguments = arguments
    stored = try StoredCommand.read(on: host)
    let update = arguments.isUpdate ? try SetupUpdate(arguments, of: stored, host.layout) : nil
    // Other variables describe this process, and not the service.
    let ofShell = shell.filter { ["VAULT_", "BAO_", "CONSUL_"].contains(where: $0.key.hasPrefix) }
    let typed = (
      arguments: arguments.daemonArguments, variables: update == nil ? ofShell : arguments.variables
    )
    let parsed = Settings(arguments: typed.arguments, environment: typed.variables)
    if let error = parsed.firstError { throw error }
    let changes = HostSettings(parsed, variables: typed.variables) { _ in .typed }
      .merging(arguments.ownSettings(origin: .typed))
    let given = try update?.applying(changes) ?? changes

    guard let balancer = given.balancer else { throw Balancer.missing }
    self.balancer = balancer
    let flags = given.forDaemon(typed: typed)
    let defaults = SetupDefault.all(
      for: flags, behind: balancer, pauses: !given[.pause].isEmpty, pinned: pinned)
    let all = defaults.merging(given)
    let substitutes = Self.clientSubstitutes(in: flags, host: host)
    do {
      configuration = try Self.validate(
        all.forDaemon(typed: (typed.arguments, typed.variables.merging(substitutes) { $1 })))
      try update?.checkVariables(in: given, against: configuration)
    } catch {
      throw update?.explaining(error) ?? error
    }
    var inEffect = Dictionary(uniqueKeysWithValues: configuration.clientVariables)
    for name in substitutes.keys where inEffect[name] != nil {
      inEffect[name] = flags.environment[name]
    }
    settings = HostSettings(configuration.settings, variables: inEffect) {
      all.entries[$0]?.origin ?? .stored
    }.merging(given.filter { name, _ in name.variable == nil })
    try checkUnset()
  }

  /// Otherwise an `--unset` that was left in a playbook would silently undo a later setting.
  private func checkUnset() throws(CommandError) {
    guard let name = settings.stated.names.first(where: arguments.unset.contains) else { return }
    let place = arguments.isUpdate ? "this command" : "this command, or its environment,"
    throw .usage("--unset", "\(place) also sets \(name); leave one of the two out")
  }

  /// A sentence for each name of `--unset` whose setting the service will still have.
  var settingsThatStay: [String] {
    arguments.unset.sorted().compactMap { name in
      guard let spelling = settings.spelling(of: name) else { return nil }
      guard case .implied(let cause) = settings.entries[spelling]?.origin else {
        return
          "the setting of \(name) stays, because \(spelling) gives it too; to remove it, unset that"
      }
      let remedy = cause.offSwitch.map { "to turn it off, give `\($0)`" } ?? "nothing turns it off"
      return
        "\(name.word(settings[name].joined())) stays, because \(cause.option) implies it; \(remedy)"
    }
  }

  /// With these, the load balancer would fail every client or every health check.
  func refuseBalancerConflicts() throws(CommandError) {
    if arguments.isForced { return }
    var problem = balancer.proxyProblem(with: configuration.proxyProtocol.mode)
    // A host that has the second kind has found a way, such as a TCP check. So may a new host's fleet.
    if let stored, stored.balancer?.checkProblem(with: stored.forDaemon()) == nil {
      problem = problem ?? balancer.checkProblem(with: configuration.settings)
    }
    if let problem {
      throw CommandError(
        exitCode: .configuration, message: "\(problem). To apply it anyway, add --force")
    }
  }

  /// A client pair may name a copy that this run restores. Any served pair can stand in for that copy
  /// here, since `ServiceSettings.candidate` validates what the service will get.
  ///
  /// - Returns: by variable.
  private static func clientSubstitutes(in given: Settings, host: any Host) -> [String: String] {
    guard let served = given.pairs.first else { return [:] }
    var paths: [String: String] = [:]
    for client in ClientPair.all(in: given.environment) {
      let named = host.layout.slots.filter {
        $0.chain == client.chain.path || $0.key == client.key.path
      }
      if named.allSatisfy(host.canLoad) { continue }
      paths[client.chain.variable] = served.chain
      paths[client.key.variable] = served.key
    }
    return paths
  }

  private static func validate(_ settings: Settings) throws(CommandError) -> DaemonConfiguration {
    if let flag = commandFlags.first(where: { settings[$0] != nil }) {
      throw settings.locate(.usage(flag, "is a command of vault-redirector, and no setting"))
    }
    let configuration = try DaemonConfiguration(settings)
    if let error = HostCheck(configuration).errors.first { throw settings.locate(error) }
    for endpoint in configuration.endpoints
    where endpoint.unixAddress == nil && endpoint.address.port == 0 {
      throw settings.locate(
        .usage(endpoint.flags.last ?? "--port", "a service needs a fixed port, not 0"))
    }
    return configuration
  }
}
