import Sys

/// The assignments in the `[Service]` section of a unit's text; see systemd.syntax(7). The text is
/// parsed because `systemctl show` drops quotes and command prefixes.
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

  /// Every value assigned to `key`, in order. This includes empty values, which reset a list in
  /// systemd.
  func values(of key: String) -> [String] { assignments.filter { $0.key == key }.map(\.value) }

  /// Quotes `word` for a unit's command line, so that systemd neither splits nor expands it. A
  /// non-root user who renews certificates can choose a directory's name, and could otherwise
  /// inject arguments or lines into the unit.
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

  /// Replaces `%n`, `%N` and `%p` with the service's name. In a temporary copy of the service's
  /// unit, systemd would expand them to the copy's name. Other specifiers stay.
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
  /// The paths of a unit's drop-ins, sorted by file name, as systemd applies them. This also
  /// searches /etc, because systemd does not list a new drop-in until a `daemon-reload`.
  func dropIns(of unit: SystemdUnit) -> [String] {
    let names = Set([unit.name] + unit.words("Names"))
    let present = names.flatMap { files(in: "\(layout.unitDirectory)/\($0).d") }
    let paths = unit.words("DropInPaths") + present.filter { $0.hasSuffix(".conf") }
    // A drop-in in /etc hides a packaged drop-in of the same name.
    let byName = Dictionary(paths.map { (fileName(of: $0), $0) }) { _, local in local }
    return byName.sorted(by: <).map(\.value)
  }
}
