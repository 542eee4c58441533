import Configuration
import Discovery
import FoundationEssentials
import Sys

/// The diagnosis, `vault-redirector-diagnose`. `OperatorCommand` runs it, and so does the setup
/// command as its last check.
///
/// This folder has the checks. A check gives `CheckResult`s, and `Advice` is a risk that has broken
/// nothing yet. The checks run in two places:
///
/// - This process, as root, checks systemd, the installed files and the source files.
/// - A temporary copy of the service's unit (`UnitCopy`) runs `--diagnose`, with the service's
///   user, sandbox and settings. Each `DiagnosticCheck` runs there.
///
/// The service's socket units are copied too, if they are active, enabled or a dependency. That
/// lets the diagnosis notice a flag that conflicts with a socket, as a real start would.
///
/// Known limits:
///
/// - The temporary unit skips `ExecStartPre=`.
/// - A port that is in use is noticed only once a real start has failed.
/// - `OPTIONS=` must not contain `--diagnose`, because this command adds that flag.
struct ServiceDiagnosis {
  let host: any Host

  func run(asJSON: Bool) throws(CommandError) -> ExitCode {
    let result = try host.runAsService(.diagnose)
    for line in result.errorLines { host.complain(line) }
    var exitCode = result.exitCode
    let service = try host.unit(SystemdUnit.service) ?? SystemdUnit(properties: [:])
    let invocation = try? host.serviceInvocation()
    let damagedFiles =
      invocation.flatMap { try? InstalledFileCheck(of: $0, on: host).results } ?? []
    var hostChecks = try interruptedTransaction() + damagedFiles + socketChecks(of: service)
    hostChecks += orderingCycle(through: service)
    let sources = SourceCheck(service: service, invocation: invocation, host: host)
    hostChecks += sources.results
    // If the service's options are invalid, the temporary unit prints no report, and `inner` is
    // nil.
    let json = Data(result.output.utf8)
    let inner = try? JSONDecoder().decode(DiagnosticReport.self, from: json)
    hostChecks += try ServiceCheck(host: host).run(expectsTarget: inner?.hasFoundTarget ?? false)
    if let inner {
      let vaults = try host.units(SystemdUnit.vaultServices)
      let report = DiagnosticReport(
        checks: hostChecks + inner.checks,
        advice: inner.advice + sources.advice + vaults.compactMap(Advice.pause))
      host.say(trimmed(asJSON ? jsonLine(report) : report.text))
      exitCode = report.exitCode
    } else if !damagedFiles.isEmpty {
      let report = DiagnosticReport(checks: hostChecks)
      host.say(trimmed(asJSON ? jsonLine(report) : report.text))
      exitCode = report.exitCode
    } else {
      for check in hostChecks {
        if let remedy = check.remedy { host.complain("\(check.message); \(remedy)") }
      }
    }
    let exports = ignoredExports(of: service)
    for line in exports { host.complain(line) }
    return exitCode == .success && !exports.isEmpty ? .configuration : exitCode
  }

  /// The part of the diagnosis that runs in the temporary unit. It prints its report as JSON.
  static func runAsService(
    arguments: [String], environment: [String: String]
  ) throws(CommandError) -> ExitCode {
    let command = try Command(arguments: ["--diagnose"] + arguments, environment: environment)
    guard case .diagnose(let configuration, let security, _) = command else {
      throw CommandError(exitCode: .usage, message: "the options run a command, and do not serve")
    }
    let (report, table) = runChecks(configuration, vaultSecurity: security)
    let storage = StorageQuery(table, security: security, version: Version.number)?.perform()
    let advice =
      report.advice + Advice.all(for: configuration, cluster: table.cluster, storage: storage)
    try Console.print(jsonLine(DiagnosticReport(checks: report.checks, advice: advice)))
    return report.exitCode
  }

  /// If the service is running, reports each socket unit that is enabled but inactive, or whose
  /// port the daemon does not listen on. The fault is easy to miss: a service that has started
  /// without its socket listens on another port, and looks healthy.
  private func socketChecks(of service: SystemdUnit) throws(CommandError) -> [CheckResult] {
    guard service.isActive else { return [] }
    let missing = try MissingPort.all(of: service, on: host)
    return try host.units(service.socketNames).compactMap { socket in
      var problems = missing.filter { $0.socket == socket.name }.map(\.description)
      if socket.isEnabled, !socket.isActive {
        problems.append("\(socket.name) is enabled, but does not listen")
      }
      if problems.isEmpty { return nil }
      return .fail(
        "socket", problems.joined(separator: "; "),
        remedy: restartRemedy(for: socket, of: service))
    }
  }

  /// The remedy for a failed socket check: a restart, with a caution.
  ///
  /// Someone may have changed the socket's port by mistake, and a restart would open that wrong
  /// port. So the caution says to restore the settings first. The restart is still needed then,
  /// because systemd closed the old port's socket when it loaded the wrong settings.
  private func restartRemedy(for socket: SystemdUnit, of service: SystemdUnit) -> String {
    let restart =
      "systemctl stop \(service.name) && systemctl restart \(socket.name) \(service.name)"
    let ports = Set(socket.tcpPorts).sorted().map { "port \($0)" }
    if ports.isEmpty { return restart }
    return "after a restart, the socket will listen on \(ports.joined(separator: " and ")); if "
      + "clients use another port, run `\(UpdateRemedy.command)` in place of the restart, or first "
      + "restore the socket's settings and run `systemctl daemon-reload`; to restart: \(restart)"
  }

  /// Warns if the service is in a systemd ordering cycle. A failed query gives no warning.
  private func orderingCycle(through service: SystemdUnit) -> [CheckResult] {
    guard let cycle = try? OrderingCycle.shortest(through: service, show: host.units) else {
      return []
    }
    // Do not suggest `After=multi-user.target` for the service, because that can hang the boot.
    return [
      .warn(
        "ordering_cycle", "a boot can lose one of the units in this ordering cycle: \(cycle)",
        remedy: "remove the After= that makes Consul, or another of these units, start late, and "
          + "run `systemctl daemon-reload`; `systemctl cat UNIT` shows the file that has the line")
    ]
  }

  /// Reports a journal that an interrupted command has left. Reports nothing while a command holds
  /// the lock, because the journal is then that command's.
  private func interruptedTransaction() -> [CheckResult] {
    guard let phase = Journal.Phase.present(on: host), !host.isLocked else { return [] }
    let message = "a set-up or renewal was interrupted, and has left \(phase.path(in: host.layout))"
    let command = "systemctl start \(Recovery.unit)"
    guard phase == .applying else {
      return [.warn("transaction", message, remedy: "to remove its staged files: \(command)")]
    }
    return [.fail("transaction", message, remedy: "repeat that run, or roll it back: \(command)")]
  }

  /// An error for each `export NAME=` line in the environment files, since systemd ignores such
  /// lines. The error omits the value, which may be a token.
  private func ignoredExports(of service: SystemdUnit) -> [String] {
    var errors: [String] = []
    for path in service.environmentFiles {
      let text = (try? host.text(path)) ?? ""
      let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
      for (number, line) in zip(1..., lines) where line.contains("=") {
        let words = line.prefix { $0 != "=" }.split(whereSeparator: \.isWhitespace)
        guard words.count == 2, words[0] == "export" else { continue }
        errors.append(
          "\(path):\(number): export \(sanitized(words[1]))=...: systemd ignores this line; remove "
            + "the word export")
      }
    }
    return errors
  }
}

extension CommandResult {
  var exitCode: ExitCode { ExitCode(rawValue: status) ?? .osError }

  /// The lines of standard error, without the program's name. The caller prints its own name
  /// instead.
  var errorLines: [String] {
    errors.split(separator: "\n").map { String($0.trimmingPrefix("vault-redirector: ")) }
  }
}
