import Configuration
import Sys

/// The command at the top of the environment file, which gives the same files. It names the
/// copies, so it works without the originals, and lacks set-up's defaults. This is a stored format.
///
/// Version 1 is the line after `EnvironmentFile.heading`: `#`, three spaces, and shell words that
/// are quoted without backslashes, in this order:
///
/// - `NAME=VALUE` for each variable of the Consul and Vault CLIs. `...` stands for a secret or a
///   value of several lines, which the file's variable of that name has.
/// - `vault-redirector-setup --balancer KIND`, and each `--pause NAME`.
/// - `--FLAG=VALUE`, one word for each item of a list, and Consul's address. A pinned cluster ID is
///   left out.
enum StoredCommand {
  static let program = "vault-redirector-setup"
  static let mask = "..."

  static func line(for settings: HostSettings) -> String {
    let stated = settings.stated
    let words = stated.names.flatMap { name in
      switch name {
      case .balancer: [program, "\(name)"] + stated[name]
      case .pause: stated[name].flatMap { ["\(name)", shellWord($0)] }
      case .option, .clientVariable: stated[name].map(name.word)
      }
    }
    return words.joined(separator: " ")
  }

  /// Nil if set-up has not written the environment file, or its command is gone.
  static func read(on host: any Host) throws(CommandError) -> HostSettings? {
    let text = try host.text(host.layout.environmentFile) ?? ""
    guard let words = EnvironmentFile.command(in: text).flatMap(shellWords),
      let start = words.firstIndex(of: program),
      let arguments = try? SetupArguments(Array(words[(start + 1)...]))
    else { return nil }
    let variables = environmentVariables(in: text)
    var settings = arguments.ownSettings(origin: .stored)
    for assignment in words[..<start].compactMap(Assignment.init) {
      guard let value = assignment.value == mask ? variables[assignment.name] : assignment.value
      else { continue }
      settings.append(value, to: .clientVariable(assignment.name), origin: .stored)
    }
    for word in arguments.daemonArguments {
      let flag = String(word.prefix { $0 != "=" })
      let key = flag == word ? nil : OptionKey(named: flag)
      let value =
        key == nil
        ? word : String(decoding: word.utf8.dropFirst(flag.utf8.count + 1), as: UTF8.self)
      settings.append(value, to: .option(key ?? .consulHostPort), origin: .stored)
    }
    // The comment has a space in place of a tab. The file's variables have the values as they were.
    for name in settings.names {
      guard let value = name.variable.flatMap({ variables[$0] }) else { continue }
      let exact = settings[name].count > 1 ? value.split(separator: ",").map(String.init) : [value]
      if exact.map(EnvironmentFile.oneLine) == settings[name] {
        settings.entries[name]?.values = exact
      }
    }
    settings.sources = Source.all(in: variables, host.layout)
    return settings
  }
}
