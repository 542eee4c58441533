import Configuration
import Sys

/// A host's settings: the daemon's flags, the variables of the Consul and Vault CLIs, `--balancer`
/// and `--pause`. Each setting records where it came from.
struct HostSettings {
  enum Origin: Equatable {
    /// The operator gave the setting to this setup command (`typed`), or to an earlier one
    /// (`stored`).
    case typed, stored
    case implied(SetupDefault)
  }

  struct Entry {
    /// The values in the form of an environment variable, so a boolean is `true` or `false`.
    var values: [String]
    let origin: Origin
  }

  var entries: [SettingName: Entry] = [:]
  /// The source files of the installed copies that the settings name.
  var sources: [Source] = []

  subscript(name: SettingName) -> [String] { entries[name]?.values ?? [] }

  var balancer: Balancer? { self[.balancer].first.flatMap(Balancer.init) }

  /// The settings' names, in the order in which `StoredCommand` writes them.
  var names: [SettingName] { entries.keys.sorted() }

  /// The settings' names, in the order of the environment file.
  var optionsFirst: [SettingName] {
    names.filter { !$0.isClientVariable } + names.filter(\.isClientVariable)
  }

  /// Looks up `name` under all of its spellings, and returns the one that these settings use, or
  /// nil. For example, `--vault-cacert` may be set as `VAULT_CACERT`.
  func spelling(of name: SettingName) -> SettingName? {
    name.spellings.first { entries[$0] != nil }
  }

  func merging(_ changes: HostSettings) -> HostSettings {
    HostSettings(entries: entries.merging(changes.entries) { _, changed in changed })
  }

  func filter(_ isKept: (SettingName, Origin) -> Bool) -> HostSettings {
    HostSettings(entries: entries.filter { isKept($0.key, $0.value.origin) }, sources: sources)
  }

  /// The settings that the operator must repeat in a setup command without `--update`. Defaults and
  /// `--cluster-id` are left out, because the setup command adds them itself.
  var stated: HostSettings {
    filter { name, origin in
      if case .implied = origin { false } else { name != .option(.clusterId) }
    }
  }

  /// These settings as the daemon would parse them.
  ///
  /// - Parameter typed: The operator's original arguments and variables. If given, they replace the
  ///   `.typed` entries, so that an error can say where the operator wrote a setting.
  func forDaemon(typed: (arguments: [String], variables: [String: String])? = nil) -> Settings {
    var arguments: [String] = []
    var variables: [String: String] = [:]
    for name in names where typed == nil || entries[name]?.origin != .typed {
      if case .option = name { arguments += self[name].map(name.argument) }
      if case .clientVariable(let variable) = name { variables[variable] = self[name].first }
    }
    return Settings(
      arguments: arguments + (typed?.arguments ?? []),
      environment: variables.merging(typed?.variables ?? [:]) { _, typed in typed })
  }
}

extension HostSettings {
  /// Takes the daemon's flags from `settings`, and the Consul and Vault CLIs' variables from
  /// `variables`.
  init(
    _ settings: Settings, variables: [String: String], origin: (SettingName) -> Origin
  ) {
    for key in Set(settings.all.map(\.key)) {
      entries[.option(key)] = Entry(values: settings.values(of: key), origin: origin(.option(key)))
    }
    for (variable, value) in variables
    where DaemonConfiguration.clientVariableNames.contains(variable) {
      let name = SettingName.clientVariable(variable)
      entries[name] = Entry(values: [value], origin: origin(name))
    }
  }

  mutating func append(_ value: String, to name: SettingName, origin: Origin) {
    entries[name, default: Entry(values: [], origin: origin)].values.append(value)
  }
}
