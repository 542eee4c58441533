import Configuration
import Sys

/// The command at the top of the environment file, which `ServiceSettings` writes. It names the
/// copies, and lacks set-up's defaults. This is a stored format.
struct StoredCommand {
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

  /// For a message: each word and each source of this command that `next` lacks. Secrets are masked.
  func parts(missingFrom next: StoredCommand) -> [String] {
    let variables = command.variables.filter { next.command.variables[$0.key] != $0.value }
    let assignments = variables.sorted(by: <).map { name, value in
      EnvironmentFile.Variable(name: name, value: value).word
    }
    let flags = flags.filter { !next.flags.contains($0) }
    let sources = sources.filter { !next.sources.contains($0) }
    return assignments + flags.map(shellWord) + sources.map { "the source \($0.files)" }
  }

  /// Each item of a list has a word of its own.
  private var flags: [String] {
    ["--balancer=\(command.balancer.rawValue)"] + command.redirectors.map { "--pause=\($0.text)" }
      + command.daemonArguments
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
