/// The set-up command at the top of the environment file, for remedies. It names the copies, so a
/// remedy puts other files in their place.
struct SetupCommand {
  /// With a word of the shell for each of the source's files.
  typealias Replacement = (source: Source, paths: [String])

  /// Split at every space, also within quotes. A copy's path has no space and needs no quotes, so its
  /// flag or variable is one of these parts. Empty if the file has no command.
  private let parts: [String]

  init(on host: any Host) {
    let text = (try? host.text(host.layout.environmentFile)) ?? ""
    let command = EnvironmentFile.command(in: text)
    parts = command?.split(separator: " ", omittingEmptySubsequences: false).map(String.init) ?? []
  }

  /// A clause that begins with "run".
  ///
  /// - Parameter preparation: a command that must succeed first.
  func instruction(replacing replacements: [Replacement], after preparation: String? = nil)
    -> String
  {
    guard let command = command(replacing: replacements) else {
      let first = preparation.map { "`\($0)`, and then " } ?? ""
      let paths = replacements.flatMap(\.paths).joined(separator: " and ")
      return "run \(first)vault-redirector-setup with all flags of this host, and with \(paths)"
    }
    let line = [preparation, command].compactMap(\.self).joined(separator: " && ")
    let masked = parts.filter { $0.hasSuffix("=\(EnvironmentFile.mask)") }
    if masked.isEmpty { return "run `\(line)`" }
    let names = masked.map { $0.prefix { $0 != "=" } }.joined(separator: " and ")
    return "run `\(line)`, with the secret value of \(names) in place of the three dots"
  }

  /// Nil unless the command names each copy. It does not after an edit of the file.
  private func command(replacing replacements: [Replacement]) -> String? {
    var parts = parts
    for (source, paths) in replacements {
      for (copy, path) in zip(source.copies, paths) {
        let index = parts.firstIndex { part in
          let name = Self.name(in: part)
          return part == "\(name)=\(copy)" && source.copied.isNamed(by: name)
        }
        guard let index else { return nil }
        parts[index] = "\(Self.name(in: parts[index]))=\(path)"
      }
    }
    return parts.joined(separator: " ")
  }

  private static func name(in part: String) -> String { String(part.prefix { $0 != "=" }) }
}
