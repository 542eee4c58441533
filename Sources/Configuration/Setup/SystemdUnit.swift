/// A loaded unit, as `systemctl show` describes it.
struct SystemdUnit: Equatable {
  static let directory = "/etc/systemd/system"
  static let service = "vault-redirector.service"
  static let socket = "vault-redirector.socket"
  static let passthroughSocket = "vault-redirector-passthrough.socket"
  static let vaultServices = ["vault.service", "openbao.service"]

  let name: String
  var isActive = false
  var isEnabled = false
  /// The ID of the user that a service runs as.
  var user: UInt32 = 0
  /// The ports of a socket unit.
  var ports: [UInt16] = []
  /// The unit's file, and then its drop-ins in the order in which they apply.
  var files: [String] = []

  /// Reads `NAME=value` lines, with an empty line between two units.
  static func all(shown text: String) -> [SystemdUnit] {
    let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
    var units: [SystemdUnit] = []
    for block in lines.split(whereSeparator: \.isEmpty) {
      func values(_ key: String) -> [Substring] {
        block.filter { $0.hasPrefix(key + "=") }.map { $0.dropFirst(key.count + 1) }
      }
      // An alias is shown under the name of its unit.
      guard values("LoadState") == ["loaded"], let name = values("Id").first,
        !units.contains(where: { $0.name == name })
      else { continue }
      var unit = SystemdUnit(name: String(name))
      unit.isActive = values("ActiveState") == ["active"]
      unit.isEnabled = values("UnitFileState") == ["enabled"]
      unit.user = values("UID").first.flatMap { UInt32($0) } ?? 0
      // As in `Listen=[::]:8080 (Stream)`.
      let addresses = values("Listen").map { $0.prefix { $0 != " " } }
      unit.ports = addresses.compactMap { $0.split(separator: ":").last.flatMap { UInt16($0) } }
      let paths = values("FragmentPath") + values("DropInPaths")
      unit.files = paths.flatMap { $0.split(separator: " ") }.map(String.init)
      units.append(unit)
    }
    return units
  }
}
