import Configuration
import Sys

/// The text of a unit that runs one command in place of the service: with the same options,
/// environment, user, credentials, sandbox and socket addresses. The service may be running.
struct UnitCopy {
  /// The quotes and the prefixes that a command's first word can have; see systemd.service(5).
  private static let marks = "\"'@:+!|-"
  /// All that makes up an `Invocation`.
  private static let invocationKeys = [
    "Environment", "EnvironmentFile", "PassEnvironment", "UnsetEnvironment",
  ]

  /// The drop-in of every copy, also of a socket. A failed copy must not reboot the host, whatever the
  /// unit or a drop-in for all units says.
  ///
  /// A drop-in for all services or sockets can still start its `OnFailure=` or `OnSuccess=` unit
  /// for a copy.
  static let withoutActions = [
    "[Unit]", "FailureAction=none", "SuccessAction=none", "StartLimitAction=none",
    "JobTimeoutAction=none",
  ]

  /// Without `.service`.
  let name: String
  let service: SystemdUnit
  /// The service's unit and its drop-ins.
  let original: UnitFile
  /// Those of the drop-ins that systemd applies to the copy too, such as the ones for all services.
  var inherited = UnitFile("")
  /// The file that has the `ExecStart=` in effect.
  var startFile = SystemdUnit.service

  var unitName: String { name + ".service" }

  /// The program with its prefixes, and the arguments; nil if a wrapper starts the daemon.
  private var start: (program: Substring, path: String, arguments: Substring)? {
    guard let line = original.values(of: "ExecStart").last else { return nil }
    let program = line.prefix { !$0.isWhitespace }
    let path = program.drop(while: Self.marks.contains).filter { $0 != "\"" && $0 != "'" }
    guard fileName(of: path) == SystemdUnit.programName else { return nil }
    return (program, String(path), line.dropFirst(program.count))
  }

  var hasWrapper: Bool { start == nil }

  /// A likely cause if the copy fails: the Python program has the same name as this one.
  func otherProgram(than own: String) -> String? {
    guard let path = start?.path, path.hasPrefix("/"), path != own else { return nil }
    return "\(startFile): ExecStart= runs \(path), and not \(own); if that is another program, "
      + startRemedy
  }

  /// A drop-in has two such lines, of which the first resets the unit's.
  private var startRemedy: String {
    let edit =
      startFile.hasSuffix(".conf") ? "remove the ExecStart= lines from" : "correct the line in"
    return "\(edit) that file, and run `systemctl daemon-reload`"
  }

  /// Only `[Service]`, and without `Sockets=`: dependencies would start or stop other units.
  private var settings: [UnitFile.Assignment] {
    // A oneshot unit cannot have `ExitType=cgroup`.
    let leftOut = ["Sockets", "ExecStart", "ExitType", "NFTSet"]
    return original.assignments.filter { !leftOut.contains($0.key) }
      + firewallEntries.map { .init(key: "NFTSet", value: $0) }
  }

  /// The entries of `NFTSet=`, by which the copy passes the same firewall as the service.
  ///
  /// When a unit ends, systemd removes its user and group from their sets, even if another unit still
  /// runs with them. While the service runs, they are in those sets without the copy's entries.
  ///
  /// Two cases remain. If the service starts while a copy has the `user:` and `group:` entries, the
  /// copy's end takes the service out of those sets until its next restart. If `User=` has changed
  /// since the service's start, a copy cannot pass the firewall until the service restarts.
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

  /// What is left out of the copy's text comes back with an inherited drop-in. Only then is it reset,
  /// because an older systemd logs a key that it does not know.
  private var inheritedResets: [String] {
    var lines: [String] = []
    if !inherited.values(of: "ExitType").isEmpty { lines.append("ExitType=main") }
    if !inherited.values(of: "NFTSet").isEmpty {
      lines += ["NFTSet="] + firewallEntries.map { "NFTSet=\($0)" }
    }
    return lines.map(UnitFile.expandingServiceName)
  }

  /// - Throws: that a wrapper starts the daemon. The wrapper might ignore the command, and start a
  ///   server.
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

  /// Without the sandbox, so that it also works where the service cannot start. The copy runs this
  /// program, since the unit may name an older program.
  func textPrintingInvocation(with program: String) -> String {
    var kept = original.assignments.filter { Self.invocationKeys.contains($0.key) }
    // The copy loads no credentials, but a credential's path must stay recognizable.
    kept.append(.init(key: "Environment", value: "CREDENTIALS_DIRECTORY=\(Credentials.directory)"))
    let command = ServiceCommand.printInvocation.rawValue
    return Self.text(kept, "\"\(program)\" --operator \(command)\(start?.arguments ?? " $OPTIONS")")
  }

  /// The copy runs this program, also in place of a wrapper.
  func textOpening(_ paths: [String], with program: String) -> String {
    let prefixes = original.values(of: "ExecStart").last?.prefix(while: Self.marks.contains) ?? ""
    // With `+` or `!`, a command runs as root despite `User=`.
    let privileges = prefixes.filter { $0 == "+" || $0 == "!" }
    let words = [privileges + program, "--operator", ServiceCommand.openFiles.rawValue] + paths
    return Self.text(settings, words.map(UnitFile.quoted).joined(separator: " "))
  }

  /// The drop-in that runs the command once, and keeps its output in this directory.
  func oneShot(outputIn directory: String) -> [String] {
    Self.withoutActions + [
      "[Service]", "Type=oneshot", "RemainAfterExit=yes", "Restart=no", "RestartForceExitStatus=",
      "WatchdogSec=0", "TimeoutStartSec=2min", "SuccessExitStatus=64 66 69 71 78",
      "ExecCondition=", "ExecStartPre=", "ExecStartPost=", "ExecStop=", "ExecStopPost=", "PIDFile=",
      "StandardOutput=file:\(directory)/stdout", "StandardError=file:\(directory)/stderr",
    ] + inheritedResets
  }

  /// The rest of that drop-in, for a copy with the sandbox.
  var sharingDirectories: [String] {
    // Units share a dynamic user of the same name. Another user would take over the directories.
    var lines = ["User=\(service["User"])", "Group=\(service["Group"])"]
    // The service's runtime directory must outlast this unit.
    lines.append("RuntimeDirectoryPreserve=yes")
    // With a dynamic user, systemd moves a preserved directory. So the copy must not preserve a
    // directory unless the service does.
    if service["RuntimeDirectoryPreserve"] == "no" {
      lines.append("RuntimeDirectory=")
      lines += service.words("RuntimeDirectory").map { "ReadWritePaths=-/run/\($0)" }
    }
    return lines
  }

  /// The rest of that drop-in, for a copy that needs the service's rights, and none of its files.
  var onlyRights: [String] {
    // The unit on the disk may have changed, but a restart uses what systemd has loaded.
    var lines = ["User", "Group"].map { "\($0)=\(service[$0])" }
    lines.append("DynamicUser=\(service["DynamicUser"] == "yes")")
    lines += ["SupplementaryGroups=", "SupplementaryGroups=\(service["SupplementaryGroups"])"]
    // For another user, systemd would move or chown these, although the service is using them.
    lines += ["Runtime", "State", "Cache", "Logs", "Configuration"].map { "\($0)Directory=" }
    // Either may be missing before the first start.
    lines += ["WorkingDirectory=", "LoadCredential="]
    // A profile allows paths, and not those of staged files.
    lines.append("AppArmorProfile=")
    return lines
  }

  /// A network namespace of its own lets the copy of a socket bind the same addresses, and keeps
  /// clients away. A Unix socket becomes an abstract socket, which the namespace isolates too.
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
