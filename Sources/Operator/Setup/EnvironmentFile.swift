import Configuration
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

  func file(at path: String) -> ManagedFile {
    ManagedFile(
      path: path, text: text(masksSecrets: false), shownText: text(masksSecrets: true),
      affects: .service)
  }

  private func text(masksSecrets: Bool) -> String {
    var lines = [
      "# Written by vault-redirector-setup. To change a setting, run it again:",
      "#   \(Self.oneLine(command))",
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

  /// A line break would end the comment, and make a setting of the rest.
  private static func oneLine(_ text: String) -> String {
    text.unicodeScalars.map { $0.value < 0x20 ? " " : String($0) }.joined()
  }

  /// By scalar: with a combining mark after it, a quote is another `Character`.
  private static func quoted(_ value: String) -> String {
    if isPlainWord(value) { return value }
    let special = "\"\\`$".unicodeScalars
    let escaped = value.unicodeScalars.map { special.contains($0) ? "\\\($0)" : "\($0)" }
    return "\"" + escaped.joined() + "\""
  }

  /// The lines that are neither empty nor comments. Unit files have the same comments.
  static func assignments(in text: String) -> [String] {
    let lines = text.split(whereSeparator: \.isNewline).map(trimmed)
    return lines.filter { !$0.isEmpty && !$0.hasPrefix("#") && !$0.hasPrefix(";") }
  }
}
