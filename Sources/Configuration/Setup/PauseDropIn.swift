import Sys

/// The drop-in with which Vault's unit pauses the redirectors before it stops.
///
/// systemd appends a drop-in's `ExecStop=` to the unit's own, and ends the list at a command that
/// fails. So the drop-in resets the list, and repeats the unit's commands after its own.
struct PauseDropIn {
  static let fileName = "pause-redirectors.conf"
  static let program = "vault-redirector-pause"

  let path: String
  let text: String

  /// - Parameter redirectors: each as `NAME:PORT`.
  init(for unit: SystemdUnit, redirectors: [String], host: SetupHost) throws(StartupError) {
    path = "\(SystemdUnit.directory)/\(unit.name).d/\(Self.fileName)"
    var ownCommands: [String] = []
    for (index, file) in unit.files.enumerated() {
      let name = String(file.split(separator: "/").last ?? "")
      if name == Self.fileName { continue }
      let values = Self.stopValues(in: try host.text(file) ?? "")
      // Drop-ins apply in the order of their names, after the unit's file.
      if index == 0 || name < Self.fileName {
        for value in values { ownCommands = value.isEmpty ? [] : ownCommands + [value] }
      } else if values.contains("") {
        throw StartupError(
          exitCode: .configuration,
          message: "--pause: \(file) resets ExecStop=, which would remove the pause; rename it so "
            + "that it sorts before \(Self.fileName), and run `systemctl daemon-reload`")
      }
    }
    ownCommands.removeAll { $0.contains(Self.program) }

    var lines = [
      "# Written by vault-redirector-setup. Run it again after a change to the unit's ExecStop=.",
      "[Unit]",
      "# At a reboot, the node stops while the network and DNS still work.",
      "After=network.target nss-lookup.target",
      "",
      "[Service]",
      "# Before the active node stops, the redirectors hold new clients. With the minus, not even a",
      "# missing command fails the stop.",
      "ExecStop=",
      "ExecStop=-\(Self.program) \(redirectors.joined(separator: " "))",
    ]
    if !ownCommands.isEmpty { lines.append("# The unit's own commands.") }
    lines += ownCommands.map { "ExecStop=" + $0 }
    text = lines.joined(separator: "\n") + "\n"
  }

  /// The values of `ExecStop=` in a unit file; see systemd.syntax(7).
  static func stopValues(in text: String) -> [String] {
    var values: [String] = []
    var section = ""
    var continued = ""
    // The added newline completes a last line that ends with a backslash.
    for physical in (text + "\n").split(separator: "\n", omittingEmptySubsequences: false) {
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
      let key = line.prefix { $0 != "=" }
      if section == "[Service]", trimmed(key) == "ExecStop" {
        values.append(trimmed(line.dropFirst(key.count + 1)))
      }
    }
    return values
  }
}
