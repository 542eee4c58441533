import Sys

/// The service's settings, in the syntax of `EnvironmentFile=` in systemd.exec(5).
struct EnvironmentFile {
  struct Variable: Equatable {
    let name: String
    let value: String
    var comment: String?

    var isSecret: Bool { DaemonConfiguration.secretVariables.contains(name) }
  }

  /// The set-up command that writes this file.
  let command: String
  let variables: [Variable]

  var content: ManagedFile.Content {
    .text(text(masksSecrets: false), shown: text(masksSecrets: true))
  }

  private func text(masksSecrets: Bool) -> String {
    var lines = [
      "# Written by vault-redirector-setup. To change a setting, run it again:",
      "#   \(command)",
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

  private static func quoted(_ value: String) -> String {
    if isPlainWord(value) { return value }
    return "\"" + value.map { "\"\\`$".contains($0) ? "\\\($0)" : "\($0)" }.joined() + "\""
  }

  /// The lines that are neither empty nor comments.
  static func assignments(in text: String) -> [String] {
    let lines = text.split(separator: "\n").map(trimmed)
    return lines.filter { !$0.isEmpty && !$0.hasPrefix("#") && !$0.hasPrefix(";") }
  }

  /// The last value of a variable that needs no escapes; nil if it is not set.
  static func value(of name: String, in text: String) -> String? {
    let values = assignments(in: text).compactMap { line -> String? in
      let key = line.prefix { $0 != "=" }
      return trimmed(key) == name ? trimmed(line.dropFirst(key.count + 1)) : nil
    }
    guard let value = values.last?.filter({ $0 != "\"" && $0 != "'" }), !value.isEmpty else {
      return nil
    }
    return value
  }
}
