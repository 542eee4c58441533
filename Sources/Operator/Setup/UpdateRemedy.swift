import Configuration
import Sys

/// Words the `--update` that gives copies other sources, and keeps all else.
struct UpdateRemedy {
  /// The files that a copy is to be made from.
  struct Files {
    let kind: FileKind
    /// A word of the shell for each file.
    let words: [String]
  }

  static let command = "\(StoredCommand.program) --update"

  /// Nil if `--update` would find none.
  let stored: HostSettings?
  let layout: Layout

  /// A clause that begins with "run".
  ///
  /// - Parameter preparation: a command that must succeed first.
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

  /// The same for files whose paths only the operator knows.
  func instruction(askingFor kinds: [FileKind]) -> String {
    instruction(naming: kinds.map { Files(askingFor: $0, in: layout) })
  }

  /// Nil unless the stored command has each of these files. It may not after an edit of the file.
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

  /// With the flag or the variable that the stored command has for this copy.
  private func argument(naming file: Files, in stored: HostSettings) -> String? {
    let name = stored.names.first { FileKind(namedBy: "\($0)") == file.kind }
    return name.map { "\($0)\($0.isClientVariable ? "=" : " ")\(file.words[0])" }
  }

  /// A list replaces the whole list, so the other pairs are named too.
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

  /// With placeholders for paths that only the operator knows.
  init(askingFor kind: FileKind, in layout: Layout) {
    self.init(kind, at: kind.paths(in: layout).map { "/PATH/TO/\(fileName(of: $0))" })
  }
}
