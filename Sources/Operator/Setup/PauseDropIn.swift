import Configuration
import Sys

/// The drop-in that makes Vault's unit pause the redirectors before Vault stops.
///
/// The pause must be the first `ExecStop=` command, because systemd skips the rest once a command
/// fails. But systemd appends a drop-in's commands to the unit's own. So:
///
/// - If the unit has `ExecStop=` commands, the drop-in resets the list, adds the pause, and then
///   repeats those commands.
/// - If the unit has none, the drop-in only adds the pause. A reset would hide a command that the
///   unit gains later.
struct PauseDropIn {
  static let fileName = "pause-redirectors.conf"
  static let program = "vault-redirector-pause"

  let file: ManagedFile

  /// Builds the drop-in from the unit's files. Throws if a later drop-in would remove the pause.
  ///
  /// - Parameter redirectors: Each redirector as `NAME:PORT`.
  init(for unit: SystemdUnit, redirectors: [String], host: any Host) throws(CommandError) {
    var ownCommands: [String] = []
    let unitFile = unit["FragmentPath"]
    for file in unit.words("FragmentPath") + host.dropIns(of: unit) {
      let name = Sys.fileName(of: file)
      if name == Self.fileName { continue }
      let values = UnitFile(try host.text(file) ?? "").values(of: "ExecStop")
      if file == unitFile || name < Self.fileName {
        for value in values { ownCommands = value.isEmpty ? [] : ownCommands + [value] }
      } else if values.contains("") {
        throw CommandError(
          exitCode: .configuration,
          message: "--pause: \(file) resets ExecStop=, which would remove the pause; rename it so "
            + "that it sorts before \(Self.fileName), and run `systemctl daemon-reload`")
      }
    }
    self.init(
      at: host.layout.pauseDropIn(ofUnit: unit.name), redirectors: redirectors,
      resetsList: !ownCommands.isEmpty, repeating: ownCommands)
  }

  /// Rebuilds an existing drop-in with new `redirectors`. The unit's own `ExecStop=` commands are
  /// taken from `text`, the drop-in's present content.
  init(updating text: String, at path: String, redirectors: [String]) {
    let values = UnitFile(text).values(of: "ExecStop")
    self.init(
      at: path, redirectors: redirectors, resetsList: values.contains(""),
      repeating: values.filter { !$0.isEmpty })
  }

  private init(at path: String, redirectors: [String], resetsList: Bool, repeating: [String]) {
    let ownCommands = repeating.filter { !$0.contains(Self.program) }
    var lines = [
      "# Written by vault-redirector-setup. Run it again after a change to the unit's ExecStop=.",
      "[Unit]",
      "# At a reboot, the node stops while the network and DNS still work.",
      "After=network.target nss-lookup.target",
      "",
      "[Service]",
      "# Before the active node stops, the redirectors hold new clients. With the minus, not even a",
      "# missing command fails the stop.",
    ]
    if resetsList { lines.append("ExecStop=") }
    lines.append("ExecStop=-\(Self.program) \(redirectors.joined(separator: " "))")
    if !ownCommands.isEmpty { lines.append("# The unit's own commands.") }
    lines += ownCommands.map { "ExecStop=" + $0 }
    file = ManagedFile(path, lines: lines, affects: .nothing)
  }
}
