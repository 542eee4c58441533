import Sys

/// The refusals file, which lists the changed source files that a sync has rejected. Commands that
/// run as root write it. The daemon cannot check source files itself, so it reads the rejections
/// here and reports them. `systemctl reload` fails while the file has any content.
///
/// This is a stored format. The first line is `# vault-redirector refusals, version 1`. Each
/// further line describes a rejected source file, or a problem of the host that blocks the whole
/// sync. The file belongs to root, has mode 644, and is absent when there is nothing to list. It is
/// written outside any transaction, because a boot discards it.
package struct Refusals: Equatable, Sendable {
  package static let path = "/run/vault-redirector.refusals"
  private static let versionLine = "# vault-redirector refusals, version 1"
  /// The status page shows the lines, and has a size limit. Eight lines are enough: one for each of
  /// the six kinds of source file, one for a left-over journal, and one for a missing environment
  /// file.
  private static let linesMax = 8
  package static let lineBytesMax = 1500

  /// Each line names a file, the problem and a remedy.
  package let lines: [String]

  package init(_ lines: [String] = []) {
    self.lines = lines.prefix(Self.linesMax).map { line in
      let scalars = line.unicodeScalars.map { $0.value < 0x20 || $0.value == 0x7F ? " " : $0 }
      return String(String.UnicodeScalarView(scalars)).clipped(to: Self.lineBytesMax)
    }
  }

  /// Reads the file. If it is unreadable or has another version, the result is one line that says
  /// so. Such a file makes the unit's reload fail, and without that line the operator would not see
  /// why.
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
