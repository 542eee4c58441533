import TLS

/// A file that set-up writes.
struct ManagedFile: Equatable {
  enum Content: Equatable {
    /// `shown` is the same with secrets masked. If they differ, only root may read the file.
    case text(String, shown: String)
    /// Of this file, for the service's group.
    case copy(String)
  }

  /// What has to start again after a change.
  enum Scope {
    case service, sockets
    /// A drop-in of Vault's unit applies from its next stop on.
    case nothing
  }

  let path: String
  let content: Content
  let affects: Scope
}

extension ManagedFile {
  init(_ path: String, lines: [String], affects: Scope) {
    let text = lines.joined(separator: "\n") + "\n"
    self.init(path: path, content: .text(text, shown: text), affects: affects)
  }
}

/// What the last run wrote, by which the next one recognizes an edited file. This is a stored
/// format: a line with the version, and then the lines of sha256sum(1).
struct Checksums: Equatable {
  static let path = "\(SetupHost.directory)/setup.sha256"
  private static let versionLine = "# vault-redirector-setup checksums, version 1"

  var byPath: [String: String] = [:]

  /// Empty unless `text` is of this version, so that every file counts as edited.
  init(_ text: String?) {
    let lines = (text ?? "").split(separator: "\n")
    guard lines.first == Self.versionLine[...] else { return }
    for line in lines.dropFirst() {
      let fields = line.split(separator: " ")
      if fields.count == 2 { byPath[String(fields[1])] = String(fields[0]) }
    }
  }

  var file: ManagedFile {
    let lines = byPath.sorted(by: <).map { path, checksum in "\(checksum)  \(path)" }
    return ManagedFile(Self.path, lines: [Self.versionLine] + lines, affects: .nothing)
  }
}

/// The difference between the files that are wanted and those on the host.
struct FileChanges {
  private(set) var written: [ManagedFile] = []
  /// Units and drop-ins of an earlier run that are no longer wanted.
  private(set) var removed: [String] = []
  /// Those of both whose present content is not set-up's own.
  private(set) var edited: [String] = []
  private(set) var scopes: Set<ManagedFile.Scope> = []
  /// Nil if the record on the host is current.
  private(set) var newChecksums: Checksums?

  init(wanted: [ManagedFile], host: SetupHost) throws(StartupError) {
    let recorded = Checksums(try host.text(Checksums.path))
    var checksums = recorded
    for file in wanted {
      let new = try Self.checksum(of: file.content, host)
      let present = try host.checksum(file.path)
      var isCurrent = present == new
      if case .copy = file.content, !host.isReadableByService(file.path) { isCurrent = false }
      if !isCurrent { written.append(file) }
      // The record is written last, so this also completes a run that was interrupted.
      if !isCurrent || recorded.byPath[file.path] != new { scopes.insert(file.affects) }
      let isOwn = [nil, new, recorded.byPath[file.path]].contains(present)
      if !isOwn, try !Self.isExample(file.path, host) { edited.append(file.path) }
      checksums.byPath[file.path] = new
    }
    // A copied file stays: the settings may name it now.
    let units = recorded.byPath.keys.filter { $0.hasPrefix(SystemdUnit.directory + "/") }
    for path in units.sorted() where !wanted.contains(where: { $0.path == path }) {
      checksums.byPath[path] = nil
      guard let present = try host.checksum(path) else { continue }
      removed.append(path)
      scopes.insert(path == SocketUnits.passthroughPath ? .sockets : .nothing)
      if present != recorded.byPath[path] { edited.append(path) }
    }
    if checksums != recorded { newChecksums = checksums }
  }

  private static func checksum(
    of content: ManagedFile.Content, _ host: SetupHost
  ) throws(StartupError) -> String? {
    switch content {
    case .text(let text, _):
      let bytes = Array(text.utf8)
      return sha256Text(bytes.span)
    case .copy(let source):
      return try host.checksum(source)
    }
  }

  /// The packages' environment file has only comments.
  private static func isExample(_ path: String, _ host: SetupHost) throws(StartupError) -> Bool {
    guard path == host.environmentFile else { return false }
    return EnvironmentFile.assignments(in: try host.text(path) ?? "").isEmpty
  }
}
