import Configuration
import Sys

/// `--update`: the stored settings, with only the given flags and variables changed. It takes nothing
/// from the shell, where an admin's own `CONSUL_HTTP_TOKEN` would replace the service's.
///
/// A whole command cannot ignore the shell, which is its only safe way to get a secret.
struct SetupUpdate {
  private let arguments: SetupArguments
  private let stored: HostSettings
  private let howToRemove: String

  init(_ arguments: SetupArguments, of stored: HostSettings?, _ layout: Layout) throws(CommandError)
  {
    let file = layout.environmentFile
    guard let stored else {
      throw .usage("--update", "\(file) has no set-up command; give all flags, without --update")
    }
    self.arguments = arguments
    self.stored = stored
    howToRemove =
      "To remove a setting, add --unset NAME; this host's command stands at the top of \(file)"
    for (name, value) in arguments.variables.sorted(by: <) where trimmed(value).isEmpty {
      throw .usage(redacted(name), "is empty. \(howToRemove)")
    }
  }

  func applying(_ changes: HostSettings) throws(CommandError) -> HostSettings {
    var removed = arguments.unset.intersection(stored.names)
    let touched = removed.union(changes.names)
    // The stored key belongs to the stored chain. A new chain without a key has it in its own file.
    if touched.contains(.option(.certPath)) {
      removed.insert(.option(.keyPath))
    } else if touched.contains(.option(.keyPath)) {
      throw .usage(.keyPath, "a key changes only together with its chain; give --cert-path too")
    }
    return stored.filter { name, _ in !removed.contains(name) }.merging(changes)
  }

  /// For an error in the changed settings.
  func explaining(_ error: CommandError) -> CommandError {
    var explained = error
    if error.isConflict { explained.message += ". \(howToRemove)" }
    return explained
  }

  /// A whole command ignores the variables that it does not need, since they are the shell's.
  func checkVariables(in given: HostSettings, against configuration: DaemonConfiguration)
    throws(CommandError)
  {
    let inEffect = configuration.clientVariables.map(\.name)
    for name in arguments.variables.keys.sorted() where !inEffect.contains(name) {
      if configuration.settings.key(setBy: name) != nil { continue }
      throw .usage(
        redacted(name),
        "would have no effect: it is misspelt, or this host does not use it, or another setting "
          + "outranks it. \(howToRemove)")
    }
    // Otherwise a seed would take Consul's address away, and its token too.
    let address = "CONSUL_HTTP_ADDR"
    if !given[.clientVariable(address)].isEmpty, configuration.consulHostPort == nil {
      throw .conflict(address, "cannot be used with --vault-seed or --vault-addr")
    }
  }

  /// The names of the shell's variables that a whole command would take, and that differ from the
  /// request's settings.
  static func unusedVariables(in shell: [String: String], beside request: SetupRequest) -> [String]
  {
    let variables = Dictionary(
      uniqueKeysWithValues: request.configuration.clientVariables(among: shell))
    let unused = HostSettings(Settings(arguments: [], environment: shell), variables: variables) {
      _ in .typed
    }
    return unused.names.filter { unused[$0] != request.settings[$0] }.compactMap(\.variable)
      .sorted()
  }
}
