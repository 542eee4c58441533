import Configuration

/// A text that set-up writes.
struct ManagedFile: Equatable {
  /// What has to start again after a change.
  enum Scope {
    case service, sockets
    /// A drop-in that applies from the next stop or boot on.
    case nothing
  }

  let path: String
  let text: String
  /// The text with secrets masked. If the two texts differ, only root may read the file.
  let shownText: String
  let affects: Scope

  var change: FileChange {
    let content = FileContent(
      bytes: Array(text.utf8), access: text == shownText ? .everyone : .root)
    return FileChange(path: path, content: content, action: "write \(path)", shownText: shownText)
  }
}

extension ManagedFile {
  init(_ path: String, lines: [String], affects: Scope) {
    let text = lines.joined(separator: "\n") + "\n"
    self.init(path: path, text: text, shownText: text, affects: affects)
  }
}

/// The difference between the texts that are wanted and those on the host.
struct TextChanges {
  private(set) var changes: [FileChange] = []
  /// The files to be replaced or removed whose content is not set-up's own.
  private(set) var edited: [String] = []
  private(set) var scopes: Set<ManagedFile.Scope> = []
  private(set) var checksums: Checksums

  init(wanted: [ManagedFile], recorded: Checksums, facts: HostFacts) throws(CommandError) {
    checksums = recorded
    for file in wanted { write(file, over: try facts.contents[file.path]?.get(), facts.layout) }
    // A copied file stays: the settings may name it now.
    let units = recorded.byPath.keys.filter(facts.layout.isManagedUnitFile)
    for path in units.sorted() where !wanted.contains(where: { $0.path == path }) {
      remove(path, try facts.contents[path]?.get())
    }
  }

  private mutating func write(_ file: ManagedFile, over old: [UInt8]?, _ layout: Layout) {
    let new = Array(file.text.utf8).checksum
    let present = old?.checksum
    let recorded = checksums.byPath.updateValue(new, forKey: file.path)
    if present != new { changes.append(file.change) }

    let lines = EnvironmentFile.assignments(in: String(decoding: old ?? [], as: UTF8.self))
    // A comment needs no restart. A file that is not the recorded one may never have been loaded.
    let wanted = EnvironmentFile.assignments(in: file.text)
    if present != recorded || Self.forDaemon(lines) != Self.forDaemon(wanted) {
      scopes.insert(file.affects)
    }
    // The packages' environment file has only comments.
    let isExample = file.path == layout.environmentFile && lines.isEmpty
    if ![nil, new, recorded].contains(present), !isExample { edited.append(file.path) }
  }

  /// Only following reads the sources' paths.
  private static func forDaemon(_ assignments: [String]) -> [String] {
    let names = FileKind.allCases.flatMap(\.sourceVariables)
    return assignments.filter { line in !names.contains { line.hasPrefix($0 + "=") } }
  }

  private mutating func remove(_ path: String, _ old: [UInt8]?) {
    let recorded = checksums.byPath.removeValue(forKey: path)
    guard let present = old?.checksum else { return }
    changes.append(.remove(path))
    scopes.insert(path.hasSuffix(".socket") ? .sockets : .nothing)
    if present != recorded { edited.append(path) }
  }
}
