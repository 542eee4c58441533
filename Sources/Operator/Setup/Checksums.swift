import Configuration

/// The content of setup.sha256 or superseded.sha256 in /etc/vault-redirector: checksums by path.
/// Commands use them to tell whether a file has been edited or renewed. See `SourceRecords`.
///
/// This is a stored format: the record's `versionLine`, and then lines as sha256sum(1) prints them.
/// A source file's checksum is listed under the path of its installed copy. A line for a path that
/// the setup command never writes is ignored.
///
/// Known limit: a user who may write the directory can forge these files. The setup command or a
/// purge of the package may then take an edited file for unedited, and discard the edit. This
/// affects only the settings and units that the setup command writes.
struct Checksums: Equatable {
  /// Which of the two files this is. The raw value is the file's name.
  enum Record: String {
    /// The checksum of what the setup command or a sync last wrote to each path. A mismatch means:
    ///
    /// - For a generated file, such as a drop-in: someone has edited it. A file without a checksum
    ///   counts as edited too.
    /// - For an installed copy: something else, such as Vault Agent, has renewed it.
    /// - For a source file: usually that it has changed since it was copied.
    ///
    /// If the setup command leaves a renewed copy alone, it still records the checksum of what it
    /// would have copied, so that a later change to the source file can be detected.
    case setup = "setup.sha256"
    /// Checksums of source files whose content a sync must not treat as a change. A source file's
    /// checksum can be recorded here when:
    ///
    /// - the install command runs, so that a sync does not undo that installation;
    /// - the file is found equal to its installed copy;
    /// - the file is altered while being copied, as when a CA file's private keys are left out;
    /// - the file is a CA file, and its copy already has all of its CAs.
    case superseded = "superseded.sha256"

    func path(in layout: Layout) -> String { "\(layout.directory)/\(rawValue)" }

    fileprivate var versionLine: String {
      switch self {
      case .setup: "# vault-redirector-setup checksums, version 1"
      case .superseded: "# vault-redirector superseded sources, version 1"
      }
    }
  }

  let record: Record
  var byPath: [String: String] = [:]

  /// Reads the file. A missing file, or one of another version, gives no checksums. The files that
  /// the setup command generated then count as edited by hand.
  init(_ record: Record, on host: any Host) throws(CommandError) {
    self.record = record
    let lines = (try host.text(record.path(in: host.layout)) ?? "").split(
      whereSeparator: \.isNewline)
    guard lines.first == record.versionLine[...] else { return }
    for line in lines.dropFirst() {
      let fields = line.split(separator: " ")
      if fields.count == 2 { byPath[String(fields[1])] = String(fields[0]) }
    }
  }

  /// The checksums of these paths, in order. Nil if any path has none.
  subscript(paths: [String]) -> [String]? {
    get {
      let checksums = paths.compactMap { byPath[$0] }
      return checksums.count == paths.count ? checksums : nil
    }
    set {
      for (index, path) in paths.enumerated() { byPath[path] = newValue?[index] }
    }
  }

  /// The change that writes these checksums, or removes the file if there are none. Empty if they
  /// equal `old`.
  func changes(since old: Checksums, in layout: Layout) -> [FileChange] {
    if self == old { return [] }
    let path = record.path(in: layout)
    if byPath.isEmpty { return [.remove(path)] }
    let lines = byPath.sorted(by: <).map { path, checksum in "\(checksum)  \(path)" }
    let file = ManagedFile(path, lines: [record.versionLine] + lines, affects: .nothing)
    if record == .setup { return [file.change] }
    // Give superseded.sha256 the group `Layout.group`, like an installed copy. The install command
    // must replace this file, and without root it can replace only files of its user's groups.
    return [.copy(Array(file.text.utf8), to: path, "write \(path)")]
  }
}
