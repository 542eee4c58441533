import Configuration

/// A text file that the setup command generates, such as the environment file, a unit or a drop-in.
struct ManagedFile: Equatable {
  /// What must restart when the file changes.
  enum Scope {
    case service, sockets
    /// No restart is needed, as for a drop-in that only affects later starts and stops.
    case nothing
  }

  let path: String
  let text: String
  /// The text with secrets masked, for `--dry-run`. A file with secrets is readable only by root.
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

/// Compares the wanted `ManagedFile`s with the host's files, and lists what to write and remove.
struct TextChanges {
  private(set) var changes: [FileChange] = []
  /// The paths of files that would be replaced or removed, and that were written or edited by hand.
  private(set) var edited: [String] = []
  private(set) var scopes: Set<ManagedFile.Scope> = []
  /// The content of setup.sha256 after these changes.
  private(set) var checksums: Checksums

  init(wanted: [ManagedFile], recorded: Checksums, facts: HostFacts) throws(CommandError) {
    checksums = recorded
    for file in wanted { write(file, over: try facts.contents[file.path]?.get(), facts.layout) }
    // Remove the units and drop-ins that an earlier run wrote, and that are no longer wanted. Do
    // not remove the installed copies, which `recorded` also lists: the settings may still name
    // them.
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
    // Restart if an assignment changes, but not if only comments do. Also restart if the file has
    // been edited since the setup command wrote it, because the edit may never have been loaded.
    let wanted = EnvironmentFile.assignments(in: file.text)
    if present != recorded || Self.forDaemon(lines) != Self.forDaemon(wanted) {
      scopes.insert(file.affects)
    }
    // The package installs an environment file with only comments. Do not count it as edited.
    let isExample = file.path == layout.environmentFile && lines.isEmpty
    if ![nil, new, recorded].contains(present), !isExample { edited.append(file.path) }
  }

  /// Drops the `*_SOURCE` variables. The daemon does not read them, so changing them needs no
  /// restart.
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
