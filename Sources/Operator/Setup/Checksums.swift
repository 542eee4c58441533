import Configuration

/// A file with a checksum for each of some paths.
///
/// This is a stored format, in /etc/vault-redirector: the record's `versionLine`, and then the
/// lines of sha256sum(1). Each has the path of an installed file, also in superseded.sha256.
///
/// A text that setup.sha256 does not list counts as edited, and a copy with another checksum has
/// been renewed. A line for a file that set-up cannot write is ignored.
///
/// A user who may write the directory can forge these files. The setup command and the purge still
/// remove only the settings and units that the setup command writes, but a forged checksum can make
/// them discard an edit there.
struct Checksums: Equatable {
  /// The raw value is the file's name.
  enum Record: String {
    /// What set-up, or following, last put at each path. For a text, another checksum means an edit. For
    /// a copy, this is usually its source's checksum too, so another checksum of the source means that
    /// the source has changed.
    case setup = "setup.sha256"
    /// What the source of each copy had when `vault-redirector-install-certificate` last ran, or when
    /// it was last seen equal to its copy, or when a copy was made that differs from it.
    /// A source of CAs is also recorded when all of its CAs were last found in the copy.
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

  /// Empty unless the file is of this version, so that every file counts as edited.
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

  /// Nil unless all of these files are listed.
  subscript(paths: [String]) -> [String]? {
    get {
      let checksums = paths.compactMap { byPath[$0] }
      return checksums.count == paths.count ? checksums : nil
    }
    set {
      for (index, path) in paths.enumerated() { byPath[path] = newValue?[index] }
    }
  }

  /// What turns the file into this; empty if it has that content.
  func changes(since old: Checksums, in layout: Layout) -> [FileChange] {
    if self == old { return [] }
    let path = record.path(in: layout)
    if byPath.isEmpty { return [.remove(path)] }
    let lines = byPath.sorted(by: <).map { path, checksum in "\(checksum)  \(path)" }
    let file = ManagedFile(path, lines: [record.versionLine] + lines, affects: .nothing)
    if record == .setup { return [file.change] }
    // A renewal's user can replace only a file of a group that it has.
    return [.copy(Array(file.text.utf8), to: path, "write \(path)")]
  }
}
