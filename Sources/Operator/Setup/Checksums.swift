import Configuration

/// What set-up last put at each path. For a text, another checksum means an edit. For a copy, this
/// is also its source's checksum, so another checksum of the source means that the source has
/// changed.
///
/// This is a stored format: a line with the version, and then the lines of sha256sum(1).
struct Checksums: Equatable {
  private static let versionLine = "# vault-redirector-setup checksums, version 1"

  var byPath: [String: String] = [:]

  static func path(in layout: Layout) -> String { "\(layout.directory)/setup.sha256" }

  /// Empty unless `text` is of this version, so that every file counts as edited.
  init(_ text: String?) {
    let lines = (text ?? "").split(whereSeparator: \.isNewline)
    guard lines.first == Self.versionLine[...] else { return }
    for line in lines.dropFirst() {
      let fields = line.split(separator: " ")
      if fields.count == 2 { byPath[String(fields[1])] = String(fields[0]) }
    }
  }

  func change(in layout: Layout) -> FileChange {
    let lines = byPath.sorted(by: <).map { path, checksum in "\(checksum)  \(path)" }
    return ManagedFile(Self.path(in: layout), lines: [Self.versionLine] + lines, affects: .nothing)
      .change
  }
}
