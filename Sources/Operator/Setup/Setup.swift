import Configuration

/// The setup command, `vault-redirector-setup`, which configures, starts and checks the service on
/// one host. `OperatorCommand` calls `run`. The manual page is docs/setup.md.
///
/// This folder works out what the command must change, in these steps:
///
/// 1. `SetupArguments` and `SetupRequest` parse and validate the requested settings.
/// 2. `FilePlacement` and `ServiceSettings` decide where the service will read each file.
/// 3. `SettingLosses` finds the settings that the host would lose.
/// 4. `HostFacts` examines the host and the cluster.
/// 5. `SetupPlan` lists the changes, which a `Transaction` then applies.
///
/// The folder uses these terms:
///
/// - A *run* is one execution of the setup command. The *present* settings are those before it.
/// - The *stored command* is the last run's settings, as a command line in the environment file.
/// - A *client variable* is a variable of the Consul or Vault CLI, such as `CONSUL_CACERT`.
/// - The *trial* tests the new settings with the service's user and sandbox, before the old process
///   stops.
///
/// Invalid input leaves the host unchanged. So do these problems, which exit with 69:
///
/// - Vault or Consul responds, but no node would get clients, or none is in the pinned cluster.
/// - A name of `--pause` does not resolve although Vault is up.
/// - The address given for Consul is Vault's.
/// - Consul lists no Vault and no token is set, so ACLs may be hiding Vault. (If Consul reports the
///   default policy `allow`, the run continues instead, and exits with 75.)
/// - The service has a target, and the new settings find none. Stopping the service overrides this.
/// - The new settings reject a node's certificate that the present settings accept. `--force`
///   overrides this.
///
/// Other failures:
///
/// - If the final diagnosis fails (69), or systemd fails during it (71), the new settings stay.
///   They are already committed.
/// - If a rollback fails, the exit code is that of the original error.
/// - Without root, systemd or the group `Layout.group`, `OperatorCommand` exits before calling
///   `run`, so no summary line is printed.
final class Setup {
  private let arguments: [String]
  private let environment: [String: String]
  private let host: any Host
  /// Nil in a dry run.
  private var transaction: Transaction?
  /// Whether a real run would change the host. Nil unless a dry run has finished.
  private var wouldChange: Bool?
  /// The service's TCP ports before the transaction. Nil if they are unknown, or if the socket unit
  /// was inactive.
  private var portsBefore: Set<UInt16>?
  /// The shell's variables that `--update` has ignored. They are printed even after an error,
  /// because they may explain it.
  private var unusedVariables: [String] = []

  init(arguments: [String], environment: [String: String], host: any Host) {
    self.arguments = arguments
    self.environment = environment
    self.host = host
  }

  /// Runs the command. The last line of output says whether the host has changed, even after an
  /// error.
  ///
  /// - Parameter known: A ready-made plan, for the simulation test, which runs one plan many times.
  func run(plan known: SetupPlan? = nil) -> ExitCode {
    var exitCode = ExitCode.success
    do { try setUp(known) } catch {
      host.complain("\(error)")
      exitCode = error.exitCode
    }
    if transaction?.outcome == .rolledBack { warnOfClosedPorts() }
    for name in unusedVariables {
      host.say("note: your shell's \(name) was not used, since --update takes only its arguments")
    }
    host.say(summary)
    return exitCode
  }

  private var summary: String {
    if let wouldChange {
      return "unchanged: a real run would change \(wouldChange ? "this host" : "nothing")"
    }
    return switch transaction?.outcome ?? .untouched {
    case .committed: "changed: the new settings are in effect"
    case .unfinished: "changed: neither the old nor the new settings are complete; run this again"
    case _ where transaction?.hasRepaired == true: "changed: an interrupted run was rolled back"
    case .rolledBack: "unchanged: rolled back to the previous settings"
    case .untouched: "unchanged: nothing was changed"
    }
  }

  private func setUp(_ known: SetupPlan?) throws(CommandError) {
    let arguments = try SetupArguments(arguments)
    if !arguments.isDryRun { transaction = try Transaction(on: host) }
    // Plan only after `Transaction` has taken the lock. Planning reads the stored settings, which
    // another run or its rollback could change until then.
    let plan = if let known { known } else { try makePlan(arguments) }
    if let line = plan.losses.line { host.say(line) }
    for line in plan.request.settingsThatStay { host.say("note: \(line)") }
    guard let transaction else {
      let isInterrupted = host.exists(Journal.Phase.applying.path(in: host.layout))
      if isInterrupted { host.say("would first roll back a run that has not finished") }
      wouldChange = isInterrupted || plan.changesHost
      return host.say((plan.preview + [plan.notes.text(namesTarget: true)]).joined(separator: "\n"))
    }

    let change = plan.service.map { wanted in
      Transaction.ServiceChange(
        wanted: wanted, check: { () throws(CommandError) in try self.tryService(plan) },
        reloadCommands: plan.reloadCommands, stopSeconds: plan.facts.stopSeconds)
    }
    // Save the service's ports, so that `warnOfClosedPorts` can compare them after a rollback. Skip
    // this without an active socket unit, because the daemon then binds its own ports. Just after a
    // rollback it may not have bound them yet, which would cause a false warning.
    let hasSocket = plan.facts.units.contains { $0.name == SystemdUnit.socket && $0.isActive }
    if hasSocket { portsBefore = servicePorts() }
    try transaction.run(plan.files, service: change, filesInPlace: plan.placement.filesInPlace) {
      () throws(CommandError) in
      for pair in plan.placement.newPairs { try pair.checkSlotIsUnchanged(on: host) }
    }
    try report(plan)
  }

  func makePlan(_ arguments: SetupArguments) throws(CommandError) -> SetupPlan {
    let invocation = try host.serviceInvocation()
    let request = try SetupRequest(
      arguments, shell: environment, pinned: invocation.settings[.clusterId]?.value,
      host: host)
    if arguments.isUpdate {
      unusedVariables = SetupUpdate.unusedVariables(in: environment, beside: request)
    }
    let placement = try FilePlacement(
      for: request, replacing: invocation,
      workingDirectory: WorkingDirectory(environment: environment, on: host), host: host)
    let settings = try ServiceSettings(request.settings, placement: placement)
    let losses = try SettingLosses(of: request, by: settings, on: host)
    try losses.refuseDrops()
    try request.refuseBalancerConflicts()
    return try SetupPlan(request, settings, losses, HostFacts(for: request, settings, on: host))
  }

  /// The service's TCP ports. Nil if it has no process, or if the ports cannot be read.
  private func servicePorts() -> Set<UInt16>? {
    guard let service = try? host.unit(SystemdUnit.service) else { return nil }
    return host.listeningPorts(of: service)
  }

  /// Warns of each port that a rollback has closed, since the health check may still pass. For
  /// example, someone deletes the socket's drop-in, port.conf, while the daemon keeps its port. A
  /// rollback then restarts the service without that drop-in, and so without the port.
  private func warnOfClosedPorts() {
    guard let portsBefore, let portsAfter = servicePorts() else { return }
    for port in portsBefore.subtracting(portsAfter).sorted() {
      host.say(
        "warning: after the rollback, the service no longer listens on port \(port); correct the "
          + "cause of the failure, and repeat set-up at once")
    }
  }

  private func checkSockets(_ plan: SetupPlan) throws(CommandError) -> [String] {
    let sockets = try host.units([SystemdUnit.socket, SystemdUnit.passthroughSocket])
    return try SocketUnits.check(sockets, against: plan.request.configuration)
  }

  /// Runs the trial, which tests the new settings with the service's own user and sandbox, while
  /// the old process still serves. Planning cannot replace this test, because root has more rights
  /// than the service, and other drop-ins may override the settings.
  private func tryService(_ plan: SetupPlan) throws(CommandError) {
    _ = try checkSockets(plan)
    guard plan.appliesSettings else { return }
    host.say("trying the new settings as the service: up to 15 s")
    let result = try host.runAsService(plan.disturbsTarget ? .tryStartAndDiscovery : .tryStart)
    // If the test passed, remove the refusals file's lines about files that this run has fixed. Do
    // so before the restart, or the new process would still report those files as rejected.
    guard result.exitCode != .success else {
      return host.endRefusals(of: try? Invocation(estimatedOn: host))
    }
    var message = "the service would not work: \(result.errorLines.joined(separator: "; "))"
    if let file = plan.placement.clientFiles.firstUnreadable(on: host) {
      message = file.refusal(message)
    }
    throw CommandError(exitCode: result.exitCode, message: message)
  }

  /// Runs the final diagnosis after the commit, and prints the notes. Throws if the diagnosis
  /// fails, or if the service still lacks a target or a pin.
  private func report(_ plan: SetupPlan) throws(CommandError) {
    let invocation = try host.serviceInvocation()
    try SourceSurvey(of: invocation, on: host).publishRefusals(adds: true)
    let warnings = try checkSockets(plan) + overriddenVariables(plan, in: invocation.environment)
    host.say("running the diagnosis: up to 47 s\n")
    let diagnosis = try ServiceDiagnosis(host: host).run(asJSON: false)
    let service = try host.unit(SystemdUnit.service)
    let mayHaveTarget = service?.mayHaveTarget ?? false
    host.say(plan.notes.text(namesTarget: diagnosis == .success && mayHaveTarget))
    for warning in warnings { host.say("warning: \(warning)") }
    let finding = plan.facts.finding
    // If planning found no target, a failed diagnosis is expected, so go on to exit with 75 below.
    if diagnosis != .success, finding.target != nil {
      throw CommandError(
        exitCode: .unavailable,
        message: "the service is installed, but its diagnosis failed; see FAIL above")
    }
    let probesNodes = plan.request.configuration.probesNodes
    if let work = finding.remainingWork(pin: plan.facts.clusterID, probesNodes: probesNodes) {
      throw incomplete(work)
    }
    if service?.reportsNoTarget == true {
      throw incomplete("it has no target; follow the diagnosis above, and run this again")
    }
  }

  private func incomplete(_ work: String) -> CommandError {
    CommandError(exitCode: .temporaryFailure, message: "the service is installed, but \(work)")
  }

  private func overriddenVariables(_ plan: SetupPlan, in effective: [String: String]) -> [String] {
    plan.environmentFile.variables.filter { effective[$0.name] != $0.value }.map {
      "\($0.name): another file overrides set-up's value; see `systemctl cat vault-redirector`"
    }
  }
}
