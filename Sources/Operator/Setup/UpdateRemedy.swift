import Configuration
import Sys

/// Builds the remedy that tells the operator to run `vault-redirector-setup --update` with certain
/// source files. The suggested command keeps all other settings.
struct UpdateRemedy {
  /// The source files of one CA file, token or pair.
  struct Files {
    let kind: FileKind
    /// Each file's path, quoted for the shell.
    let words: [String]
  }

  static let command = "\(StoredCommand.program) --update"

  /// The host's stored settings. If nil, `--update` cannot work, so the remedy asks the operator to
  /// give all flags again.
  let stored: HostSettings?
  let layout: Layout

  /// The remedy, as a clause that begins with "run".
  ///
  /// - Parameter preparation: A command that must succeed first.
  func instruction(naming files: [Files], after preparation: String? = nil) -> String {
    guard let arguments = arguments(naming: files) else {
      let first = preparation.map { "`\($0)`, and then " } ?? ""
      let paths = files.flatMap(\.words).joined(separator: " and ")
      return "run \(first)\(StoredCommand.program) with all flags of this host"
        + (files.isEmpty ? "" : ", and with \(paths)")
    }
    let update = ([Self.command] + arguments).joined(separator: " ")
    return "run `\([preparation, update].compactMap(\.self).joined(separator: " && "))`"
  }

  /// The remedy, with placeholders for paths that only the operator knows.
  func instruction(askingFor kinds: [FileKind]) -> String {
    instruction(naming: kinds.map { Files(askingFor: $0, in: layout) })
  }

  /// The `--update` arguments that name these source files. Nil if `stored` has no setting for one
  /// of the files, as can happen after someone edits the environment file.
  private func arguments(naming files: [Files]) -> [String]? {
    guard let stored else { return nil }
    let pairs = files.filter { FileKind.pairs.contains($0.kind) }
    var arguments: [String] = []
    for file in files where !FileKind.pairs.contains(file.kind) {
      guard let argument = argument(naming: file, in: stored) else { return nil }
      arguments.append(argument)
    }
    if pairs.isEmpty { return arguments }
    return self.arguments(namingPairs: pairs, in: stored).map { arguments + $0 }
  }

  /// The argument that names a CA file or the token. It uses the same flag or variable as `stored`
  /// does, such as `--vault-cacert` or `VAULT_CACERT`. Nil if `stored` has no such setting.
  private func argument(naming file: Files, in stored: HostSettings) -> String? {
    let name = stored.names.first { FileKind(namedBy: "\($0)") == file.kind }
    return name.map { "\($0)\($0.isClientVariable ? "=" : " ")\(file.words[0])" }
  }

  /// The `--cert-path` and `--key-path` arguments. They name the unchanged pairs too, because
  /// `--update` replaces a whole list. Nil if `settings` do not name the installed copy of one of
  /// `pairs`.
  private func arguments(namingPairs pairs: [Files], in settings: HostSettings) -> [String]? {
    let stored = settings.forDaemon().pairs.map(\.paths)
    var words = stored.map { $0.map(Source.word) }
    for pair in pairs {
      guard let index = stored.firstIndex(of: pair.kind.paths(in: layout)) else { return nil }
      words[index] = pair.words
    }
    return words.map { "\(OptionKey.certPath) \($0[0]) \(OptionKey.keyPath) \($0[1])" }
  }
}

extension UpdateRemedy {
  init(on host: any Host) {
    self.init(stored: try? StoredCommand.read(on: host), layout: host.layout)
  }
}

extension UpdateRemedy.Files {
  init(_ kind: FileKind, at paths: [String]) {
    self.init(kind: kind, words: paths.map(Source.word))
  }

  /// Uses placeholders such as `/PATH/TO/ca.pem` for paths that only the operator knows.
  init(askingFor kind: FileKind, in layout: Layout) {
    self.init(kind, at: kind.paths(in: layout).map { "/PATH/TO/\(fileName(of: $0))" })
  }
}
