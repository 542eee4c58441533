import Configuration
import Sys

/// What a command of set-up states about the service, whether it was typed, stored, or both.
struct HostSettings {
  enum Origin: Equatable {
    /// The operator has given it to this run, or to an earlier one.
    case typed, stored
    case implied(SetupDefault)
  }

  struct Entry {
    /// As a variable would have them: a boolean is `true` or `false`.
    var values: [String]
    let origin: Origin
  }

  var entries: [SettingName: Entry] = [:]
  /// Of the copies that the values name.
  var sources: [Source] = []

  subscript(name: SettingName) -> [String] { entries[name]?.values ?? [] }

  var balancer: Balancer? { self[.balancer].first.flatMap(Balancer.init) }

  /// In the order of the stored command.
  var names: [SettingName] { entries.keys.sorted() }

  /// In the order of the environment file.
  var optionsFirst: [SettingName] {
    names.filter { !$0.isClientVariable } + names.filter(\.isClientVariable)
  }

  /// The name under which these settings have the setting of `name`, if they have it.
  func spelling(of name: SettingName) -> SettingName? {
    name.spellings.first { entries[$0] != nil }
  }

  func merging(_ changes: HostSettings) -> HostSettings {
    HostSettings(entries: entries.merging(changes.entries) { _, changed in changed })
  }

  func filter(_ isKept: (SettingName, Origin) -> Bool) -> HostSettings {
    HostSettings(entries: entries.filter { isKept($0.key, $0.value.origin) }, sources: sources)
  }

  /// What a command has to state: no default, and not the pin, which the host keeps by itself.
  var stated: HostSettings {
    filter { name, origin in
      if case .implied = origin { false } else { name != .option(.clusterId) }
    }
  }

  /// The daemon's view of these settings.
  ///
  /// - Parameter typed: stands for the typed settings, so that an error can say where one was written.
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
  /// The daemon's flags and these variables.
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
