import Configuration

/// `vault-redirector-setup`: plans, runs the transaction, and reports.
///
/// Beside invalid input, these end a run with 69 and leave the host as it was:
///
/// - Vault or Consul responds, but no node would get clients, or the nodes are not of the pinned
///   cluster.
/// - A name of `--pause` does not resolve although Vault is up, or Consul's address is Vault's.
/// - There is no token and Consul lists no Vault, which ACLs may hide. If the agent reports the
///   default policy `allow`, the run goes on and ends with 75.
/// - The service has a target, and the new settings find none. Stopping the service overrides that.
/// - The new settings reject a node's certificate that the present ones accept, unless forced.
///
/// A failed final diagnosis (69), or a failure of systemd during it (71), comes after the commit.
/// If the rollback fails too, the exit code is that of the first error. Without root, systemd or
/// the key's group, the run ends before it begins, and prints no last line.
final class Setup {
  private let arguments: [String]
  private let environment: [String: String]
  private let host: any Host
  /// Nil in a dry run.
  private var transaction: Transaction?
  /// The result of a dry run that has reached its end.
  private var wouldChange: Bool?
  /// The service's TCP ports before the transaction; nil if they cannot be compared afterwards.
  private var portsBefore: Set<UInt16>?
  /// Reported also after an error, which such a variable may explain.
  private var unusedVariables: [String] = []

  init(arguments: [String], environment: [String: String], host: any Host) {
    self.arguments = arguments
    self.environment = environment
    self.host = host
  }

  /// The last line of output says whether anything has changed, also after an error.
  ///
  /// - Parameter known: for the simulation, which runs one plan many times.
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
    // Only now is the stored command read: another run may have ended, or been rolled back.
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
    // Without the socket unit, a process that a rollback has just started may not have bound yet.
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

  /// Nil without a process, or if its ports cannot be read.
  private func servicePorts() -> Set<UInt16>? {
    guard let service = try? host.unit(SystemdUnit.service) else { return nil }
    return host.listeningPorts(of: service)
  }

  /// A rollback restores the files, so it loses a port that only the old process still had. The health
  /// check does not show that.
  private func warnOfClosedPorts() {
    guard let portsBefore, let portsAfter = servicePorts() else { return }
    for port in portsBefore.subtracting(portsAfter).sorted() {
      host.say(
        "warning: after the rollback, the service no longer listens on port \(port); correct the "
          + "cause of the failure, and repeat set-up at once")
    }
  }

  /// - Returns: warnings.
  private func checkSockets(_ plan: SetupPlan) throws(CommandError) -> [String] {
    let sockets = try host.units([SystemdUnit.socket, SystemdUnit.passthroughSocket])
    return try SocketUnits.check(sockets, against: plan.request.configuration)
  }

  /// Root may do what the service may not, and other drop-ins may override these settings. So the
  /// new files are tried as the service, while the old process still serves.
  private func tryService(_ plan: SetupPlan) throws(CommandError) {
    _ = try checkSockets(plan)
    guard plan.appliesSettings else { return }
    host.say("trying the new settings as the service: up to 15 s")
    let result = try host.runAsService(plan.disturbsTarget ? .tryStartAndDiscovery : .tryStart)
    // The next process must not report what these files have corrected.
    guard result.exitCode != .success else {
      return host.endRefusals(of: try? Invocation(estimatedOn: host))
    }
    var message = "the service would not work: \(result.errorLines.joined(separator: "; "))"
    if let file = plan.placement.clientFiles.firstUnreadable(on: host) {
      message = file.refusal(message)
    }
    throw CommandError(exitCode: result.exitCode, message: message)
  }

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
    // Without a target, a failed diagnosis is no surprise.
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
