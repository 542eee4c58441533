import Sys

/// The assignments in the `[Service]` section of a unit's text; see systemd.syntax(7). They are
/// read from the text, since `systemctl show` does not give back their quotes and prefixes.
struct UnitFile {
  struct Assignment {
    let key: String
    let value: String
  }

  private(set) var assignments: [Assignment] = []

  init(_ text: String) {
    var section = ""
    var continued = ""
    // The added newline completes a last line that ends with a backslash.
    let lines = (text + "\n").split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" }
    for physical in lines {
      let part = trimmed(physical)
      if part.hasPrefix("#") || part.hasPrefix(";") { continue }
      let backslashes = physical.reversed().prefix { $0 == "\\" }.count
      if backslashes % 2 == 1 {
        continued += physical.dropLast() + " "
        continue
      }
      let line = trimmed(continued + physical)
      continued = ""
      if line.hasPrefix("[") { section = line }
      guard section == "[Service]", let equals = line.firstIndex(of: "=") else { continue }
      let value = trimmed(line[line.index(after: equals)...])
      assignments.append(Assignment(key: trimmed(line[..<equals]), value: value))
    }
  }

  /// An empty value resets a list.
  func values(of key: String) -> [String] { assignments.filter { $0.key == key }.map(\.value) }

  /// One word of a command line, in which systemd expands nothing. A renewal's user can choose the
  /// name of a directory, and must not add a word or a line to a unit with it.
  static func quoted(_ word: String) -> String {
    let escaped = word.utf8.map { byte in
      switch Unicode.Scalar(byte) {
      case "%": "%%"
      case "$": "$$"
      case "\"", "\\", ..<" ", "\u{7F}"...: "\\x" + hexadecimal([byte])
      case let scalar: String(scalar)
      }
    }
    return "\"" + escaped.joined() + "\""
  }

  /// Expands the specifiers that give the service's name, and leaves the others.
  static func expandingServiceName(in text: String) -> String {
    var result = ""
    var scalars = text.unicodeScalars[...]
    while let scalar = scalars.popFirst() {
      guard scalar == "%", let specifier = scalars.popFirst() else {
        result.unicodeScalars.append(scalar)
        continue
      }
      switch specifier {
      case "N", "p": result += SystemdUnit.service.dropLast(".service".count)
      case "n": result += SystemdUnit.service
      default: result += "%\(specifier)"
      }
    }
    return result
  }
}

extension Host {
  /// The paths of a unit's drop-ins, in the order in which they apply, which is that of their
  /// names. Until a `daemon-reload`, systemd does not even know that there is a new drop-in.
  func dropIns(of unit: SystemdUnit) -> [String] {
    let names = Set([unit.name] + unit.words("Names"))
    let present = names.flatMap { files(in: "\(layout.unitDirectory)/\($0).d") }
    let paths = unit.words("DropInPaths") + present.filter { $0.hasSuffix(".conf") }
    // A drop-in in /etc hides a packaged drop-in of the same name.
    let byName = Dictionary(paths.map { (fileName(of: $0), $0) }) { _, local in local }
    return byName.sorted(by: <).map(\.value)
  }
}
