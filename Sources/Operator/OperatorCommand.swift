package import Configuration
import Sys

/// The entry point of `vault-redirector --operator NAME ARGUMENTS...`, which `Main` calls. The
/// systemd units use this flag, as do the scripts such as `vault-redirector-setup`. The flag need
/// not be a stable interface, because those callers ship in the same package as the program.
///
/// This module has the commands that run once and exit. They are in the folders `Setup`, `Source`
/// (the sync), `Certificates` (the install command), `Diagnose` and `Restart`. The folders `Host`,
/// `Systemd` and `Transaction` have the code that the commands share.
package struct OperatorCommand {
  private static let flag = "--operator"

  private let name: String
  private let arguments: [String]
  private let environment: [String: String]

  /// Returns nil unless the arguments begin with `--operator NAME`.
  package init?(arguments: [String], environment: [String: String]) {
    guard arguments.count >= 2, arguments[0] == Self.flag else { return nil }
    name = arguments[1]
    self.arguments = Array(arguments.dropFirst(2))
    self.environment = environment
  }

  package func run() throws(CommandError) -> ExitCode {
    // The timer's sync starts OpenSSL later, once it has looked up the service's OpenSSL variables.
    if name != SourceSync.Occasion.tick.rawValue { try requireOpenSSL() }
    if let command = ServiceCommand(rawValue: name) { return try run(command) }
    let host = LinuxHost(commandName: "vault-redirector-\(name)")
    do throws(CommandError) {
      switch name {
      case "setup": return try runSetupCommand(host)
      case "diagnose": return try diagnose(host)
      case "install-certificate": return try installCertificate(host)
      case "recover":
        // Beginning a transaction rolls back an interrupted one.
        if try Transaction(withoutWaitingOn: host) == nil {
          host.say("a set-up or renewal is running, so there is nothing to recover")
        }
      case SourceSync.Occasion.tick.rawValue: try SourceSync(tickOn: host).run()
      case SourceSync.Occasion.job.rawValue:
        try SourceSync(Invocation(arguments: arguments, environment: environment), on: host).run()
      case "signal-reload": try signalReload(environment: environment)
      case "check-restart": StopCommands(environment: environment, host: host).checkRestart()
      case RestartTrial.command:
        StopCommands(environment: environment, host: host).tryRestart(arguments: arguments)
      default: throw .usage(Self.flag, "is internal")
      }
      return .success
    } catch {
      host.complain("\(error)")
      return error.exitCode
    }
  }

  private var wantsHelp: Bool { arguments.contains("-h") || arguments.contains("--help") }

  private func show(_ help: String) throws(CommandError) -> ExitCode {
    try Console.print(help + "\n")
    return .success
  }

  private func runSetupCommand(_ host: LinuxHost) throws(CommandError) -> ExitCode {
    if wantsHelp { return try show(SetupArguments.help) }
    if !arguments.contains("--dry-run") {
      try host.requireRoot()
      guard host.hasSystemd else {
        throw CommandError(exitCode: .osError, message: "systemd does not run on this host")
      }
      try host.requireGroup()
    }
    return Setup(arguments: arguments, environment: environment, host: host).run()
  }

  private func diagnose(_ host: LinuxHost) throws(CommandError) -> ExitCode {
    let usage = "usage: vault-redirector-diagnose [--json]"
    if wantsHelp { return try show(usage) }
    guard arguments.isEmpty || arguments == ["--json"] else {
      throw CommandError(exitCode: .usage, message: usage)
    }
    try host.requireRoot()
    return try ServiceDiagnosis(host: host).run(asJSON: !arguments.isEmpty)
  }

  private func installCertificate(_ host: LinuxHost) throws(CommandError) -> ExitCode {
    if wantsHelp { return try show(RenewalRequest.help) }
    let request = try RenewalRequest(arguments: arguments, environment: environment)
    try host.requireWritableDirectory()
    return InstallCertificate(request: request, host: host).run()
  }

  /// Runs a command that `TemporaryUnit` has started in a temporary copy of the service's unit.
  private func run(_ command: ServiceCommand) throws(CommandError) -> ExitCode {
    switch command {
    case .printInvocation:
      try Console.print(
        jsonLine(Invocation.Printed(arguments: arguments, environment: environment)))
    case .openFiles:
      try Console.print(jsonLine(ReadTrial.open(arguments)))
    case .diagnose:
      return try ServiceDiagnosis.runAsService(arguments: arguments, environment: environment)
    case .tryStart, .tryStartAndDiscovery:
      let next = try RestartTrial.checkStart(arguments: arguments, environment: environment)
      if command == .tryStartAndDiscovery {
        try RestartTrial.checkTarget(
          next, within: HostFacts.discoveryTimeLimit, on: LinuxHost(commandName: "vault-redirector")
        )
      }
    }
    return .success
  }
}
