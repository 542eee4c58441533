import Configuration
import Sys

/// The command at the top of the environment file, which `ServiceSettings` writes. It names the
/// copies, and lacks set-up's defaults. This is a stored format.
///
/// Version 1 is the line after `EnvironmentFile.heading`: `#`, three spaces, and shell words that
/// are quoted without backslashes, in this order:
///
/// - `NAME=VALUE` for each variable of the Consul and Vault CLIs. `...` stands for a secret or a
///   value of several lines, which the file's variable of that name has.
/// - `vault-redirector-setup --balancer KIND`, and each `--pause NAME`.
/// - `--FLAG=VALUE`, one word for each item of a list, and Consul's address. A pinned cluster ID is
///   left out.
struct StoredCommand {
  /// A word or a source.
  struct Part {
    /// For a message. Secrets are masked.
    let text: String
    /// Those of the environment file that it becomes.
    let variables: [String]
  }

  /// With the values that the file's comment masks. Each flag is one word.
  let command: WholeCommand
  private let sources: [Source]

  /// Nil if set-up has not written this file, or its command is gone.
  init?(in text: String, _ layout: Layout) {
    guard let words = EnvironmentFile.command(in: text).flatMap(shellWords),
      let start = words.firstIndex(of: WholeCommand.program)
    else { return nil }
    let values = environmentVariables(in: text)
    var variables: [String: String] = [:]
    for assignment in words[..<start].compactMap(Assignment.init) {
      let isMasked = assignment.value == EnvironmentFile.mask
      variables[assignment.name] = isMasked ? values[assignment.name] : assignment.value
    }
    guard let arguments = try? SetupArguments(Array(words[(start + 1)...])),
      var command = try? WholeCommand(arguments, environment: variables)
    else { return nil }
    command.restoreControlCharacters(from: values)
    self.command = command
    sources = Source.all(in: values, layout)
  }

  init?(on host: any Host) throws(CommandError) {
    self.init(in: try host.text(host.layout.environmentFile) ?? "", host.layout)
  }

  /// The option that a word of `command.daemonArguments` sets.
  static func key(of word: String) -> OptionKey {
    OptionKey.allCases.first { word.utf8.starts(with: "\($0)=".utf8) } ?? .consulHostPort
  }

  var names: Set<SettingName> {
    var names = Set(command.daemonArguments.map { SettingName.option(Self.key(of: $0)) })
    names.formUnion(command.variables.keys.compactMap(SettingName.init(variable:)))
    if !command.redirectors.isEmpty { names.insert(.pause) }
    return names
  }

  /// Each word and each source of this command that `next` lacks.
  func parts(missingFrom next: StoredCommand) -> [Part] {
    let variables = command.variables.filter { next.command.variables[$0.key] != $0.value }
    var parts = variables.sorted(by: <).map { name, value in
      Part(text: EnvironmentFile.Variable(name: name, value: value).word, variables: [name])
    }
    for word in ownFlags where !next.ownFlags.contains(word) {
      parts.append(Part(text: shellWord(word), variables: []))
    }
    for word in command.daemonArguments where !next.command.daemonArguments.contains(word) {
      let variable = Self.key(of: word).variable ?? EnvironmentFile.optionsVariable
      parts.append(Part(text: shellWord(word), variables: [variable]))
    }
    for source in sources where !next.sources.contains(source) {
      parts.append(
        Part(text: "the source \(source.files)", variables: source.copied.sourceVariables))
    }
    return parts
  }

  /// Those that are not the daemon's. Each item of a list has a word of its own.
  private var ownFlags: [String] {
    ["--balancer=\(command.balancer.rawValue)"] + command.redirectors.map { "--pause=\($0.text)" }
  }
}

extension WholeCommand {
  /// The comment has a space in place of a tab. The file's variables have the values as they were.
  fileprivate mutating func restoreControlCharacters(from values: [String: String]) {
    for (name, shown) in variables {
      if let value = values[name], EnvironmentFile.oneLine(value) == shown {
        variables[name] = value
      }
    }
    var exact: [OptionKey: [String]] = [:]
    for key in Set(daemonArguments.map(StoredCommand.key)) {
      guard let value = key.variable.flatMap({ values[$0] }) else { continue }
      let items = key.isList ? value.split(separator: ",").map(String.init) : [value]
      exact[key] = items.map { "\(key)=\($0)" }
    }
    daemonArguments = daemonArguments.map { shown in
      let key = StoredCommand.key(of: shown)
      guard let word = exact[key]?.first, EnvironmentFile.oneLine(word) == shown else {
        return shown
      }
      exact[key]?.removeFirst()
      return word
    }
  }
}
