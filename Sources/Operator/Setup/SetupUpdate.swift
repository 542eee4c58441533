import Configuration
import Sys

/// `--update`: the stored command, with only the given flags and variables changed. It takes nothing
/// from the shell, where an admin's own `CONSUL_HTTP_TOKEN` would replace the service's.
///
/// A whole command cannot ignore the shell, which is its only safe way to get a secret.
struct SetupUpdate {
  private static let consulAddress = "CONSUL_HTTP_ADDR"

  let command: WholeCommand
  private let givenVariables: [String: String]
  private let environmentFile: String

  init(_ arguments: SetupArguments, of stored: StoredCommand?, _ layout: Layout)
    throws(CommandError)
  {
    environmentFile = layout.environmentFile
    guard let stored else {
      throw .usage(
        "--update", "\(environmentFile) has no set-up command; give all flags, without --update")
    }
    var command = stored.command
    givenVariables = arguments.variables
    for (name, value) in givenVariables.sorted(by: <) where trimmed(value).isEmpty {
      throw .usage(redacted(name), "is empty. \(Self.howToRemove(environmentFile))")
    }

    let given = Settings(arguments: arguments.daemonArguments, environment: givenVariables)
    var replaced = arguments.unset.intersection(stored.names)
    replaced.formUnion(given.all.map { .option($0.key) })
    // The stored key belongs to the stored chain. A new chain without a key has it in its own file.
    if replaced.contains(.option(.certPath)) {
      replaced.insert(.option(.keyPath))
    } else if replaced.contains(.option(.keyPath)) {
      throw given.firstError
        ?? .usage(.keyPath, "a key changes only together with its chain; give --cert-path too")
    }
    command.daemonArguments.removeAll { replaced.contains(.option(StoredCommand.key(of: $0))) }
    command.variables = command.variables.filter { !replaced.contains(.clientVariable($0.key)) }
    if replaced.contains(.pause) { command.redirectors = [] }
    command.daemonArguments += arguments.daemonArguments
    command.variables.merge(givenVariables) { _, given in given }
    if let balancer = arguments.balancer { command.balancer = balancer }
    if !arguments.redirectors.isEmpty { command.redirectors = arguments.redirectors }
    self.command = command
  }

  private static func howToRemove(_ environmentFile: String) -> String {
    "To remove a setting, add --unset NAME; this host's command stands at the top of \(environmentFile)"
  }

  /// For an error in the settings of `command`.
  func explaining(_ error: CommandError) -> CommandError {
    var explained = error
    if error.isConflict { explained.message += ". \(Self.howToRemove(environmentFile))" }
    return explained
  }

  /// A whole command ignores the variables that it does not need, since they are the shell's.
  ///
  /// - Parameter configuration: that of `command`.
  func checkVariables(against configuration: DaemonConfiguration) throws(CommandError) {
    let inEffect = configuration.clientVariables.map(\.name)
    for name in givenVariables.keys.sorted() where !inEffect.contains(name) {
      if configuration.settings.key(setBy: name) != nil { continue }
      throw .usage(
        redacted(name),
        "would have no effect: it is misspelt, or this host does not use it, or another setting "
          + "outranks it. \(Self.howToRemove(environmentFile))")
    }
    // Otherwise a seed would take Consul's address away, and its token too.
    if command.variables[Self.consulAddress] != nil, configuration.consulHostPort == nil {
      throw .conflict(Self.consulAddress, "cannot be used with --vault-seed or --vault-addr")
    }
  }

  /// The names of the shell's variables that a whole command would take, and that differ from the
  /// host's settings.
  ///
  /// - Parameter configuration: that of `command`.
  func unusedVariables(in shell: [String: String], beside configuration: DaemonConfiguration)
    -> [String]
  {
    let ofClients = configuration.clientVariables(among: shell).filter { name, value in
      command.variables[name] != value
    }
    let options = Settings(arguments: [], environment: shell)
    let ofOptions = Set(options.all.map(\.key)).filter { key in
      options.values(of: key) != configuration.settings.values(of: key)
    }
    return (ofClients.map(\.name) + ofOptions.compactMap(\.variable)).sorted()
  }
}
