import Configuration
import Sys

/// Writes and reads the stored command: a comment at the top of the environment file, with a setup
/// command that reproduces the host's settings. It names the installed copies, so it works without
/// the source files. It leaves out the setup command's defaults.
///
/// This is a stored format. Version 1 is the line after `EnvironmentFile.heading`: `#`, three
/// spaces, and shell words that are quoted without backslashes, in this order:
///
/// - `NAME=VALUE` for each variable of the Consul and Vault CLIs. A secret or a value of several
///   lines is written as `...`, and is read back from the file's variable of that name.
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

  /// Parses the setup command line in the environment file. Nil if that line is missing or invalid.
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
    // `EnvironmentFile.oneLine` replaced control characters, such as tabs, with spaces when it
    // wrote the command line. Restore the exact values from the file's variables.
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
