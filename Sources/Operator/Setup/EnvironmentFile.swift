import Configuration
import Sys

/// Generates the service's environment file, in the syntax of `EnvironmentFile=` in
/// systemd.exec(5). The file has the settings, and a comment with the setup command line that
/// reproduces them.
struct EnvironmentFile {
  struct Variable: Equatable {
    let name: String
    let value: String
    var comment: String?

    var isSecret: Bool { DaemonConfiguration.secretVariables.contains(name) }
  }

  /// The variable that holds the daemon's command-line arguments.
  static let optionsVariable = "OPTIONS"
  private static let heading =
    "# Written by vault-redirector-setup. To change a setting, run it again:"
  private static let commandPrefix = "#   "

  /// The setup command line that reproduces these settings. See `StoredCommand`.
  let command: String
  let variables: [Variable]

  func file(at path: String) -> ManagedFile {
    ManagedFile(
      path: path, text: text(masksSecrets: false), shownText: text(masksSecrets: true),
      affects: .service)
  }

  private func text(masksSecrets: Bool) -> String {
    var lines = [
      Self.heading,
      Self.commandPrefix + Self.oneLine(command),
      "# You can also edit this file, and restart. Set-up then replaces it only with --force.",
      "",
    ]
    for variable in variables {
      if let comment = variable.comment { lines.append("# \(comment)") }
      let value = masksSecrets && variable.isSecret ? "***" : Self.quoted(variable.value)
      lines.append("\(variable.name)=\(value)")
    }
    return lines.joined(separator: "\n") + "\n"
  }

  /// The setup command line from the comment at the top of an environment file. Nil if the setup
  /// command did not write the file, or if someone has removed that comment.
  static func command(in text: String) -> String? {
    let lines = text.split { $0 == "\n" || $0 == "\r\n" }
    let line = lines.drop { $0 != heading }.dropFirst().first
    guard let line, line.hasPrefix(commandPrefix) else { return nil }
    return String(line.dropFirst(commandPrefix.count))
  }

  /// Replaces control characters with spaces, so that `text` fits in a comment. After a line break,
  /// systemd would read the rest as a setting.
  static func oneLine(_ text: String) -> String {
    text.unicodeScalars.map { $0.value < 0x20 ? " " : String($0) }.joined()
  }

  /// Quotes a value for systemd if necessary. It escapes Unicode scalars, not `Character`s: a quote
  /// followed by a combining mark is a different `Character`, and would be missed.
  private static func quoted(_ value: String) -> String {
    if isPlainWord(value) { return value }
    let special = "\"\\`$".unicodeScalars
    let escaped = value.unicodeScalars.map { special.contains($0) ? "\\\($0)" : "\($0)" }
    return "\"" + escaped.joined() + "\""
  }

  /// The lines that are neither empty nor comments. This works for unit files too.
  static func assignments(in text: String) -> [String] {
    let lines = text.split(whereSeparator: \.isNewline).map(trimmed)
    return lines.filter { !$0.isEmpty && !$0.hasPrefix("#") && !$0.hasPrefix(";") }
  }
}

extension EnvironmentFile {
  /// Lists the variables in this order: the operator's settings, the defaults with their reasons,
  /// the paths of the source files, and the pin.
  init(_ settings: HostSettings, clusterID: String?) {
    let consul = settings[.option(.consulHostPort)].flatMap { listItems($0) }.joined(separator: ",")
    var given = [
      Variable(
        name: Self.optionsVariable, value: consul.isEmpty ? "" : shellWord(consul),
        comment: "Replaces the unit's command line. Only Consul's address has no variable.")
    ]
    var implied: [Variable] = []
    let elsewhere = (SocketUnits.flags + [.consulHostPort, .clusterId]).map(SettingName.option)
    for name in settings.optionsFirst where !elsewhere.contains(name) {
      guard let variable = name.variable else { continue }
      let value = settings[name].joined(separator: ",")
      if case .implied(let cause) = settings.entries[name]?.origin {
        implied.append(Variable(name: variable, value: value, comment: cause.reason))
      } else {
        given.append(Variable(name: variable, value: value))
      }
    }
    var variables = given + implied + settings.sources.flatMap(\.variables)
    if let clusterID, let name = OptionKey.clusterId.variable {
      variables.append(Variable(name: name, value: clusterID, comment: SetupDefault.pinReason))
    }
    self.init(command: StoredCommand.line(for: settings), variables: variables)
  }
}
