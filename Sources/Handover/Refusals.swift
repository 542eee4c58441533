import Sys

/// The changed sources that root's commands have not installed. The daemon cannot read a source, so
/// it reports these lines, and the unit fails a reload while the file exists.
///
/// This is a stored format: the line `# vault-redirector refusals, version 1`, and then one line of
/// text for each refused source, or for a state of the host in which none is installed. The file
/// belongs to root, has mode 644, and is absent while nothing is refused. It is written outside any
/// transaction, because a boot discards it.
package struct Refusals: Equatable, Sendable {
  package static let path = "/run/vault-redirector.refusals"
  private static let versionLine = "# vault-redirector refusals, version 1"
  /// Six sources, a journal and the environment file. The status page has a size limit.
  private static let linesMax = 8
  package static let lineBytesMax = 1500

  /// Each names a file, the cause and a remedy.
  package let lines: [String]

  package init(_ lines: [String] = []) {
    self.lines = lines.prefix(Self.linesMax).map { line in
      let scalars = line.unicodeScalars.map { $0.value < 0x20 || $0.value == 0x7F ? " " : $0 }
      return String(String.UnicodeScalarView(scalars)).clipped(to: Self.lineBytesMax)
    }
  }

  /// A file that cannot be understood counts as a refusal, as it does for the unit.
  package init(readFrom path: String) {
    do {
      let lines = try FileContents(path: path, bytesMax: 64 << 10).text.split(separator: "\n")
      if lines.isEmpty || lines[0] == Self.versionLine {
        self.init(lines.dropFirst().map(String.init))
      } else {
        self.init(["\(path) is from another release; run `systemctl reload vault-redirector`"])
      }
    } catch {
      self.init(error.isMissing ? [] : ["\(path): \(error)"])
    }
  }

  package var text: String { ([Self.versionLine] + lines).joined(separator: "\n") + "\n" }
}
