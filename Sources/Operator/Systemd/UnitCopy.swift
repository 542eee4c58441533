import Configuration
import Sys

/// Builds the text of a temporary unit (the "copy") that runs one command as the service would:
/// with the same options, environment, user, credentials, sandbox and socket addresses. The copy
/// can run while the service does. `TemporaryUnit` runs it.
struct UnitCopy {
  /// The quotes and the prefixes that a command's first word can have; see systemd.service(5).
  private static let marks = "\"'@:+!|-"
  /// The unit settings that determine the service's environment.
  private static let invocationKeys = [
    "Environment", "EnvironmentFile", "PassEnvironment", "UnsetEnvironment",
  ]

  /// Drop-in lines that turn off actions such as `FailureAction=reboot` for the temporary unit and
  /// its sockets. The service's unit, or a drop-in for all units, may set such an action.
  ///
  /// Known limit: an `OnFailure=` or `OnSuccess=` in a drop-in for all services or sockets still
  /// runs.
  static let withoutActions = [
    "[Unit]", "FailureAction=none", "SuccessAction=none", "StartLimitAction=none",
    "JobTimeoutAction=none",
  ]

  /// The copy's name, without `.service`.
  let name: String
  let service: SystemdUnit
  /// The service's unit and its drop-ins.
  let original: UnitFile
  /// The service's drop-ins that systemd also applies to the copy, such as those for all services.
  var inherited = UnitFile("")
  /// The unit file or drop-in that has the effective `ExecStart=`, for error messages.
  var startFile = SystemdUnit.service

  var unitName: String { name + ".service" }

  /// The parts of the service's `ExecStart=`. `program` keeps its quotes and prefixes, and `path`
  /// omits them. Nil if a wrapper starts the daemon.
  private var start: (program: Substring, path: String, arguments: Substring)? {
    guard let line = original.values(of: "ExecStart").last else { return nil }
    let program = line.prefix { !$0.isWhitespace }
    let path = program.drop(while: Self.marks.contains).filter { $0 != "\"" && $0 != "'" }
    guard fileName(of: path) == SystemdUnit.programName else { return nil }
    return (program, String(path), line.dropFirst(program.count))
  }

  var hasWrapper: Bool { start == nil }

  /// A hint that `ExecStart=` may run the Python redirector, whose executable has the same name as
  /// ours. The hint is shown if the temporary unit fails. Nil unless `ExecStart=` runs a
  /// `vault-redirector` at an absolute path other than `own`, this program's path.
  func otherProgram(than own: String) -> String? {
    guard let path = start?.path, path.hasPrefix("/"), path != own else { return nil }
    return "\(startFile): ExecStart= runs \(path), and not \(own); if that is another program, "
      + startRemedy
  }

  /// Tells the operator how to correct `ExecStart=`. The text for a drop-in says "lines", because a
  /// drop-in has two: an empty `ExecStart=` that resets the unit's command, and the new command.
  private var startRemedy: String {
    let edit =
      startFile.hasSuffix(".conf") ? "remove the ExecStart= lines from" : "correct the line in"
    return "\(edit) that file, and run `systemctl daemon-reload`"
  }

  /// The service's settings that the copy takes over. `[Unit]` and `Sockets=` are left out, because
  /// their dependencies would start or stop other units.
  private var settings: [UnitFile.Assignment] {
    // Leave out `ExitType=`, because the copy is a oneshot unit, which cannot have
    // `ExitType=cgroup`.
    let leftOut = ["Sockets", "ExecStart", "ExitType", "NFTSet"]
    return original.assignments.filter { !leftOut.contains($0.key) }
      + firewallEntries.map { .init(key: "NFTSet", value: $0) }
  }

  /// The temporary unit's `NFTSet=` entries, which let it through the same firewall rules as the
  /// service.
  ///
  /// When the temporary unit ends, systemd removes its `user:` and `group:` entries from the
  /// nftables sets. The service has the same user and group, so the firewall would then block the
  /// service. So while the service has a process, the temporary unit omits both entries, and relies
  /// on those that the service has added.
  ///
  /// Known limits, each until the service's next restart:
  ///
  /// - If the service starts while a temporary unit has both entries, the firewall blocks the
  ///   service once the temporary unit ends.
  /// - If `User=` has changed since the service started, the firewall blocks the temporary unit.
  private var firewallEntries: [String] {
    let lines = original.values(of: "NFTSet")
    let reset = lines.lastIndex(of: "") ?? lines.startIndex
    let entries = lines[reset...].flatMap { $0.split(whereSeparator: \.isWhitespace) }
    let kept = entries.filter { entry in
      let isForControlGroup = entry.drop(while: "\"'".contains).hasPrefix("cgroup:")
      return isForControlGroup || service.hasNoProcess
    }
    return kept.map(String.init)
  }

  /// Drop-in lines that override `ExitType=` and `NFTSet=`. `settings` filters both out of the
  /// copy's text, but a drop-in for all services would set them again. A key is overridden only if
  /// such a drop-in sets it, because an older systemd logs a warning for an unknown key.
  private var inheritedResets: [String] {
    var lines: [String] = []
    if !inherited.values(of: "ExitType").isEmpty { lines.append("ExitType=main") }
    if !inherited.values(of: "NFTSet").isEmpty {
      lines += ["NFTSet="] + firewallEntries.map { "NFTSet=\($0)" }
    }
    return lines.map(UnitFile.expandingServiceName)
  }

  /// The text of a copy that runs `command` with the service's own program and arguments.
  ///
  /// - Throws: If a wrapper starts the daemon. The wrapper might ignore the command, and start a
  ///   second daemon.
  func text(running command: ServiceCommand) throws(CommandError) -> String {
    guard let start else {
      let byHand = command == .diagnose ? "add --diagnose to its command by hand, or " : ""
      throw CommandError(
        exitCode: .configuration,
        message:
          "\(startFile): ExecStart= does not run \(SystemdUnit.programName) directly; "
          + byHand + startRemedy)
    }
    return Self.text(settings, "\(start.program) --operator \(command.rawValue)\(start.arguments)")
  }

  /// The text of a unit copy that prints the service's arguments and environment. The copy has no
  /// sandbox, so it works even if the service cannot start. It runs `program` instead of the
  /// service's executable, which may be an older program.
  func textPrintingInvocation(with program: String) -> String {
    var kept = original.assignments.filter { Self.invocationKeys.contains($0.key) }
    // This copy loads no credentials. Set the variable anyway, so that paths built from it can be
    // recognised as credentials.
    kept.append(.init(key: "Environment", value: "CREDENTIALS_DIRECTORY=\(Credentials.directory)"))
    let command = ServiceCommand.printInvocation.rawValue
    return Self.text(kept, "\"\(program)\" --operator \(command)\(start?.arguments ?? " $OPTIONS")")
  }

  /// The text of a unit copy that tries to open `paths` with the service's rights. The copy runs
  /// `program` directly, even if another program (a wrapper) starts the service's daemon.
  func textOpening(_ paths: [String], with program: String) -> String {
    let prefixes = original.values(of: "ExecStart").last?.prefix(while: Self.marks.contains) ?? ""
    // Keep the prefixes `+` and `!`, with which the service runs as root despite `User=`.
    let privileges = prefixes.filter { $0 == "+" || $0 == "!" }
    let words = [privileges + program, "--operator", ServiceCommand.openFiles.rawValue] + paths
    return Self.text(settings, words.map(UnitFile.quoted).joined(separator: " "))
  }

  /// The drop-in that makes the copy run its command once, and write its output to `directory`.
  func oneShot(outputIn directory: String) -> [String] {
    Self.withoutActions + [
      "[Service]", "Type=oneshot", "RemainAfterExit=yes", "Restart=no", "RestartForceExitStatus=",
      "WatchdogSec=0", "TimeoutStartSec=2min", "SuccessExitStatus=64 66 69 71 78",
      "ExecCondition=", "ExecStartPre=", "ExecStartPost=", "ExecStop=", "ExecStopPost=", "PIDFile=",
      "StandardOutput=file:\(directory)/stdout", "StandardError=file:\(directory)/stderr",
    ] + inheritedResets
  }

  /// More lines for the `oneShot` drop-in, for a copy that shares the service's directories.
  var sharingDirectories: [String] {
    // Run as the service's user, or systemd would change the owner of the service's directories.
    // This works for a dynamic user too, because units that give the same name share that user.
    var lines = ["User=\(service["User"])", "Group=\(service["Group"])"]
    // Keep systemd from removing the service's runtime directory when the copy ends.
    lines.append("RuntimeDirectoryPreserve=yes")
    // Suppose that the service has a dynamic user, and does not preserve its runtime directory. The
    // line above would then make systemd move that directory to /run/private. So the copy clears
    // `RuntimeDirectory=`, and gets write access through `ReadWritePaths=` instead.
    if service["RuntimeDirectoryPreserve"] == "no" {
      lines.append("RuntimeDirectory=")
      lines += service.words("RuntimeDirectory").map { "ReadWritePaths=-/run/\($0)" }
    }
    return lines
  }

  /// More lines for the `oneShot` drop-in, for a copy that needs the service's user and groups, but
  /// not its directories or credentials.
  var onlyRights: [String] {
    // Use the account that systemd has loaded, as a restart would. The unit file may differ.
    var lines = ["User", "Group"].map { "\($0)=\(service[$0])" }
    lines.append("DynamicUser=\(service["DynamicUser"] == "yes")")
    lines += ["SupplementaryGroups=", "SupplementaryGroups=\(service["SupplementaryGroups"])"]
    // Clear `RuntimeDirectory=` and the like. If the copy's user differs from the running
    // service's, systemd would move the service's directories or change their owner.
    lines += ["Runtime", "State", "Cache", "Logs", "Configuration"].map { "\($0)Directory=" }
    // Clear the working directory and the credentials, which may be missing before the service's
    // first start.
    lines += ["WorkingDirectory=", "LoadCredential="]
    // Clear the AppArmor profile. It allows files by path, so it would deny the staged files
    // (`FILE.new~`) that the copy has to open.
    lines.append("AppArmorProfile=")
    return lines
  }

  /// The text of a copy of a socket unit. A private network namespace lets the copy bind the same
  /// addresses as the original, and keeps clients away. A Unix socket becomes an abstract socket,
  /// which the namespace also isolates.
  func copy(of socket: SystemdUnit) -> [String] {
    var lines = ["[Socket]", "Service=\(unitName)", "PrivateNetwork=yes", "FreeBind=yes"]
    lines += ["BindIPv6Only", "FileDescriptorName"].map { "\($0)=\(socket[$0])" }
    for (address, line) in zip(socket.listenAddresses, socket.properties["Listen"] ?? []) {
      let kind = line.split(separator: "(").last?.dropLast() ?? "Stream"
      lines.append("Listen\(kind)=\(address.hasPrefix("/") ? "@" + address.dropFirst() : address)")
    }
    return lines
  }

  private static func text(_ assignments: [UnitFile.Assignment], _ command: String) -> String {
    let lines = assignments.map { "\($0.key)=\($0.value)" } + ["ExecStart=\(command)"]
    return UnitFile.expandingServiceName(in: (["[Service]"] + lines).joined(separator: "\n") + "\n")
  }
}
