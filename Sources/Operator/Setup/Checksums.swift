import Configuration

/// The content of setup.sha256 or superseded.sha256 in /etc/vault-redirector: checksums by path.
/// Commands use them to tell whether a file has been edited or renewed. See `SourceRecords`.
///
/// This is a stored format: the record's `versionLine`, and then lines as sha256sum(1) prints them.
/// A source file's checksum is listed under the path of its installed copy. A line for a path that
/// the setup command never writes is ignored.
///
/// A user who may write the directory can forge these files. A forged checksum can make the setup
/// command or a purge of the package discard an edit, but only in the settings and units that the
/// setup command writes.
struct Checksums: Equatable {
  /// Which of the two files this is. The raw value is the file's name.
  enum Record: String {
    /// The checksum of what the setup command or a sync last wrote to each path. If the setup
    /// command leaves a renewed copy in place, it still records the content that it would have
    /// copied.
    ///
    /// A `ManagedFile` with another checksum, or with no line here, counts as edited. An installed
    /// copy with another checksum has been renewed. A copy usually equals its source file, so the
    /// line also shows whether the source file has changed.
    case setup = "setup.sha256"
    /// Checksums of source file content that a sync need not install. A source file can be recorded
    /// here when:
    ///
    /// - `vault-redirector-install-certificate` runs;
    /// - it is found equal to its installed copy;
    /// - a copy is made that differs from it, such as a CA file without its private keys;
    /// - it is a CA file, and the copy already has all of its CAs.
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

  /// Reads the file. A missing file, or one of another version, gives no checksums, so the managed
  /// files count as edited.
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
    // Write superseded.sha256 like an installed copy, with the group `Layout.group`. The install
    // command updates this file. If that command does not run as root, it can replace only files
    // that belong to one of its user's groups.
    return [.copy(Array(file.text.utf8), to: path, "write \(path)")]
  }
}
