import Configuration
import Sys

/// Implements `--update`, which applies the given flags and variables to the host's stored
/// settings.
///
/// An update ignores the shell's variables, so that an administrator's own `CONSUL_HTTP_TOKEN` does
/// not replace the service's. A command without `--update` does read them, because a secret cannot
/// be passed as an argument, which other users can see.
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

  /// The stored settings, without those of `--unset`, and with `changes` applied.
  func applying(_ changes: HostSettings) throws(CommandError) -> HostSettings {
    var removed = arguments.unset.intersection(stored.names)
    let touched = removed.union(changes.names)
    // A change of `--cert-path` drops the stored `--key-path`, which belongs to the old chain. If
    // no new `--key-path` is given, the key is read from the chain's file.
    if touched.contains(.option(.certPath)) {
      removed.insert(.option(.keyPath))
    } else if touched.contains(.option(.keyPath)) {
      throw .usage(.keyPath, "a key changes only together with its chain; give --cert-path too")
    }
    return stored.filter { name, _ in !removed.contains(name) }.merging(changes)
  }

  func explaining(_ error: CommandError) -> CommandError {
    var explained = error
    if error.isConflict { explained.message += ". \(howToRemove)" }
    return explained
  }

  /// Refuses a `NAME=VALUE` argument that would have no effect. Without `--update`, unused
  /// variables are simply ignored, because they come from the shell, which may have them for other
  /// programs.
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
    // Refuse `CONSUL_HTTP_ADDR` together with `--vault-seed` or `--vault-addr`. The daemon would
    // ignore Consul's variables, so the update would drop Consul's stored address and token.
    let address = "CONSUL_HTTP_ADDR"
    if !given[.clientVariable(address)].isEmpty, configuration.consulHostPort == nil {
      throw .conflict(address, "cannot be used with --vault-seed or --vault-addr")
    }
  }

  /// The names of the shell's variables that this update ignores, although a command without
  /// `--update` would use them. Variables that agree with the request's settings are left out.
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
