import Configuration
import Sys

/// The name of a setting, as a flag or a variable. One setting may have several names, or
/// *spellings*, such as `--vault-cacert`, `VAULT_CACERT` and `BAO_CACERT`.
enum SettingName: Hashable, Comparable, CustomStringConvertible {
  /// A flag of the daemon, or its `VAULT_REDIRECTOR_` variable.
  case option(OptionKey)
  case balancer, pause
  /// A variable of the Consul and Vault CLIs.
  case clientVariable(String)

  /// Returns nil unless `name` is a flag's `VAULT_REDIRECTOR_` variable, or a Consul or Vault
  /// variable that the daemon reads.
  init?(variable name: String) {
    if DaemonConfiguration.clientVariableNames.contains(name) {
      self = .clientVariable(name)
    } else if let key = OptionKey.allCases.first(where: { $0.variable == name }) {
      self = .option(key)
    } else {
      return nil
    }
  }

  /// Parses one name of `--unset`: a variable, or a flag with or without its dashes.
  init(toUnset word: String) throws(CommandError) {
    let bare = String(word.drop { $0 == "-" })
    if bare == "balancer" {
      throw .usage("--unset", "--balancer has no default; give another kind instead")
    }
    let option = OptionKey(withoutDashes: bare).map(Self.option)
    guard let name = bare == "pause" ? .pause : option ?? Self(variable: word), name.isSetting
    else {
      throw .usage(
        "--unset",
        "\(quoted(word)) is no setting; give the name of a flag or a variable, without a value")
    }
    if name == .option(.clusterId) {
      throw .usage("--unset", "set-up always pins a cluster; give --cluster-id NEW_ID instead")
    }
    self = name
  }

  private var isSetting: Bool {
    !(SetupRequest.commandFlags + [.help]).map(Self.option).contains(self)
  }

  var description: String {
    switch self {
    case .option(let key): key.name
    case .balancer: "--balancer"
    case .pause: "--pause"
    case .clientVariable(let name): name
    }
  }

  var withoutDashes: String { String(description.drop { $0 == "-" }) }

  /// All names of this setting, including this one.
  var spellings: [SettingName] {
    let settings = ClientSetting.all.map { setting in
      (setting.flag.map { [Self.option($0)] } ?? []) + setting.variables.map(Self.clientVariable)
    }
    return settings.first { $0.contains(self) } ?? [self]
  }

  var isClientVariable: Bool { if case .clientVariable = self { true } else { false } }

  /// The variable that holds this setting in the environment file. Nil for `--balancer` and
  /// `--pause`.
  var variable: String? {
    switch self {
    case .option(let key): key.variable ?? EnvironmentFile.optionsVariable
    case .balancer, .pause: nil
    case .clientVariable(let name): name
    }
  }

  /// The setting as `NAME=VALUE`. Consul's address is positional, so it has no name.
  func argument(_ value: String) -> String {
    self == .option(.consulHostPort) ? value : "\(self)=\(value)"
  }

  /// Like `argument`, but quoted for the shell and safe to print. A variable's value becomes `...`
  /// if it is secret or has several lines.
  func word(_ value: String) -> String {
    guard case .clientVariable(let name) = self else { return shellWord(argument(value)) }
    let isSecret = DaemonConfiguration.secretVariables.contains(name)
    return argument(
      isSecret || value.contains(where: \.isNewline) ? StoredCommand.mask : shellWord(value))
  }

  /// Sorts in the order of a command line: variables, the setup command's flags, and then the
  /// daemon's flags.
  static func < (left: SettingName, right: SettingName) -> Bool {
    (left.rank, left.description) < (right.rank, right.description)
  }

  private var rank: Int {
    switch self {
    case .clientVariable: 0
    case .balancer, .pause: 1
    case .option: 2
    }
  }
}
