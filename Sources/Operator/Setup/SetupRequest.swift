import Configuration
import Sys

/// The validated settings that the operator asks for. They combine the arguments, the shell's
/// variables and the setup command's defaults. With `--update`, the host's stored settings take the
/// place of the shell's variables.
struct SetupRequest {
  /// The flags of the one-shot commands, such as `--diagnose`. They cannot be settings.
  static let commandFlags: [OptionKey] = [
    .checkConfig, .checkReplacement, .printTarget, .diagnose, .json, .version,
  ]

  let arguments: SetupArguments
  /// The settings that the last setup command stored, or nil if the host has none.
  let stored: HostSettings?
  /// The requested settings, without variables that have no effect. Paths are still as given.
  let settings: HostSettings
  let configuration: DaemonConfiguration
  let balancer: Balancer

  /// - Parameter pinned: The service's present `--cluster-id`, or nil if it has none.
  init(_ arguments: SetupArguments, shell: [String: String], pinned: String?, host: any Host)
    throws(CommandError)
  {
    self.arguments = arguments
    stored = try StoredCommand.read(on: host)
    let update = arguments.isUpdate ? try SetupUpdate(arguments, of: stored, host.layout) : nil
    // Take only the shell's variables with these prefixes. The others are not meant for the
    // service.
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
    // Put the given paths back, because `clientSubstitutes` replaced them only for validation.
    var inEffect = Dictionary(uniqueKeysWithValues: configuration.clientVariables)
    for name in substitutes.keys where inEffect[name] != nil {
      inEffect[name] = flags.environment[name]
    }
    settings = HostSettings(configuration.settings, variables: inEffect) {
      all.entries[$0]?.origin ?? .stored
    }.merging(given.filter { name, _ in name.variable == nil })
    try checkUnset()
  }

  /// Refuses a command that both sets and unsets a setting. This happens if an old `--unset` is
  /// left in a playbook, and someone later adds that setting to the playbook.
  private func checkUnset() throws(CommandError) {
    guard let name = settings.stated.names.first(where: arguments.unset.contains) else { return }
    let place = arguments.isUpdate ? "this command" : "this command, or its environment,"
    throw .usage("--unset", "\(place) also sets \(name); leave one of the two out")
  }

  /// A note for each setting that remains despite `--unset`, because a default or another flag or
  /// variable still sets it.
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

  /// Refuses settings with which every client or every health check of the load balancer would
  /// fail, unless `--force` is given.
  func refuseBalancerConflicts() throws(CommandError) {
    if arguments.isForced { return }
    var problem = balancer.proxyProblem(with: configuration.proxyProtocol.mode)
    // `checkProblem` assumes the recommended health check, but the load balancer may use another
    // that works, such as TCP. That is plausible for a new host, and for a host that already runs
    // with the problem. So refuse only if this run introduces the problem on a configured host.
    if let stored, stored.balancer?.checkProblem(with: stored.forDaemon()) == nil {
      problem = problem ?? balancer.checkProblem(with: configuration.settings)
    }
    if let problem {
      throw CommandError(
        exitCode: .configuration, message: "\(problem). To apply it anyway, add --force")
    }
  }

  /// Substitute paths, by variable, for validating `_CLIENT_CERT` and `_CLIENT_KEY`.
  ///
  /// These variables may name a missing or damaged installed copy that this run will restore.
  /// Validation would fail on that copy, so the first pair of `--cert-path` stands in for it.
  /// `ServiceSettings.candidate` validates the real files later.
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
