import Sys

/// The assignments in the `[Service]` section of a unit's text; see systemd.syntax(7). It is for
/// copying them, since `systemctl show` does not give back their quotes and prefixes.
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

  /// An empty one resets a list.
  func values(of key: String) -> [String] { assignments.filter { $0.key == key }.map(\.value) }
}
