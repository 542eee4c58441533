import Configuration
import Frontend
import Sys
import TLS

/// Decides what set-up does, from the flags, the host and one run of discovery. A plan only reads.
struct SetupPlan {
  private static let discoveryTimeLimit = Duration.seconds(15)

  private(set) var files: [FileChange] = []
  /// The files that the settings name, and that set-up does not write.
  let filesInPlace: [String]
  let clientFiles: [ClientFile]
  /// Nil if systemd has nothing to do.
  private(set) var service: ServiceTransition?
  let environmentFile: EnvironmentFile
  /// What the operator should know, and has left to do.
  let notes: SetupNotes
  let losses: SettingLosses
  /// Whether the running process stays, and only has to read Consul's token again.
  private(set) var reloadsToken = false
  /// The managed units before the change.
  let units: [SystemdUnit]
  let request: SetupRequest
  let findsTarget: Bool
  /// Why set-up must be run again; nil if it need not.
  let remainingWork: String?
  /// The longest that the running process takes to drain and stop.
  let stopSeconds: Int
  private let host: any Host

  /// - Parameter invocation: the service's present one.
  init(
    _ request: SetupRequest, replacing invocation: Invocation, in directory: WorkingDirectory,
    host: any Host
  ) throws(CommandError) {
    self.request = request
    self.host = host
    let present = invocation.settings
    let recorded = try SourceRecords(on: host)
    let unplaced = FilePlacement(
      for: request, replacing: invocation, recorded: recorded, workingDirectory: directory,
      host: host)
    let settings = try ServiceSettings(request.settings, placement: unplaced)
    clientFiles = settings.placement.clientFiles
    let pin = request.configuration.settings[.clusterId]?.value
    losses = try SettingLosses(
      of: request, next: settings.installed, recorded: recorded.copied,
      on: host)
    try losses.refuseDrops()
    let candidate = try settings.candidate()
    let presentConfiguration = try? DaemonConfiguration(present)
    stopSeconds = Self.stopSeconds(of: presentConfiguration ?? candidate)

    host.say("looking for the active node: up to 15 s")
    let finding = host.discover(candidate, timeLimit: Self.discoveryTimeLimit)
    findsTarget = finding.target != nil
    units = try host.units(SystemdUnit.managed)
    let clusterID = try finding.cluster(pinned: pin)
    remainingWork = finding.remainingWork(pin: clusterID, probesNodes: candidate.probesNodes)
    if !request.arguments.isForced, let presentConfiguration {
      try Self.checkTrust(finding, replacing: presentConfiguration, on: host)
    }
    let pause = try PauseSetup(request, finding, recorded: recorded.copied, host: host)
    environmentFile = EnvironmentFile(settings.installed, clusterID: clusterID)
    notes = SetupNotes(request, settings, finding, pause, clusterID: clusterID, host.layout)

    let placement = settings.placement
    filesInPlace = placement.filesInPlace
    for pair in placement.newPairs {
      var service = candidate.settings.requirements(
        ofPairAt: pair.slot.chain, resolve: host.resolvedPath)
      // The candidate still names the new pair's source.
      service.isClientCertificate = settings.installed.forDaemon().presentsPair(
        at: pair.slot.chain, resolve: host.resolvedPath)
      try Self.check(pair, for: service, on: host)
    }
    let texts = try TextChanges(
      wanted: wantedTexts + pause.dropIns, recorded: placement.records.copied, host: host)
    // An older unit here, such as the Python program's, would override the packaged unit.
    let localUnit = "\(host.layout.unitDirectory)/\(SystemdUnit.service)"
    let replacesUnit = try host.read(localUnit) != nil

    let edited = placement.edited + texts.edited + (replacesUnit ? [localUnit] : [])
    var backedUp = Set(edited)
    if !losses.dropped.isEmpty { backedUp.insert(host.layout.environmentFile) }
    for path in backedUp.sorted() { files += try FileChange.backups(of: path, on: host) }
    files += placement.changes + texts.changes + (replacesUnit ? [.remove(localUnit)] : [])
    var records = placement.records
    records.copied = texts.checksums
    files += records.changes(since: recorded, in: host.layout)

    // A SIGHUP makes the process read its token again, and a restart could drain. The prefix also
    // covers the token's backups.
    let token = Copied.consulToken.paths(in: host.layout)[0]
    let changesToken = placement.changes.contains { $0.path == token }
    let changesOthers = placement.changes.contains { !$0.path.hasPrefix(token) }
    let restarts = changesOthers || texts.scopes.contains(.service)
    let reopensSockets = try !hasOpenPorts() || texts.scopes.contains(.sockets)
    planService(
      restarts: restarts, changesToken: changesToken, reopensSockets: reopensSockets,
      replacesUnit: replacesUnit)
    if disturbsTarget, !findsTarget {
      throw CommandError(
        exitCode: .unavailable,
        message: "the service is running, and the new settings find no active node: "
          + "\(finding.reason ?? "no response"). To apply them anyway, stop the service first")
    }
    try checkPorts()
    try checkEdits(edited)
  }

  private static func stopSeconds(of configuration: DaemonConfiguration) -> Int {
    let timeout = Duration.nanoseconds(configuration.limits.timeouts.shutdown.nanoseconds)
    return Int((configuration.drainDelay + timeout).components.seconds)
  }

  private var runningService: SystemdUnit? { units.first { $0.name == SystemdUnit.service } }

  /// Only a running process shows that the sockets work. An active socket unit may have lost its port.
  private func hasOpenPorts() throws(CommandError) -> Bool {
    guard let service = runningService, service.isActive else { return false }
    let missing = try MissingPort.all(of: service, on: host)
    return !missing.contains { SystemdUnit.managed.contains($0.socket) }
  }

  var startsProcess: Bool { service?.commandsToRun(units).isEmpty == false }

  /// Whether a process gets new settings, by a start or a signal.
  var appliesSettings: Bool { startsProcess || reloadsToken }

  /// Whether the plan changes the settings of a process that has a target. A baked image boots with
  /// a service that has no target yet.
  var disturbsTarget: Bool { appliesSettings && runningService?.mayHaveTarget == true }

  /// `systemctl reload` would wait for set-up's own lock.
  var reloadCommands: [[String]] {
    reloadsToken ? [["kill", "--kill-who=main", "--signal=HUP", SystemdUnit.service]] : []
  }

  private var wantedTexts: [ManagedFile] {
    let layout = host.layout
    var texts = [environmentFile.file(at: layout.environmentFile)]
    texts += SocketUnits.files(for: request.configuration, on: host)
    if request.configuration.consulHostPort != nil {
      // This order also delays the start. If the agent has `Type=notify` and Consul's servers are
      // down, a boot or a restart waits for the agent's `TimeoutStartSec=`, by default 90 s.
      let lines = [
        "# Written by vault-redirector-setup. At a reboot, the agent runs until the drain has ended.",
        "[Unit]", "After=consul.service",
      ]
      texts.append(ManagedFile(layout.consulDropIn, lines: lines, affects: .nothing))
    }
    return texts
  }

  private mutating func planService(
    restarts: Bool, changesToken: Bool, reopensSockets: Bool, replacesUnit: Bool
  ) {
    let present = ServiceState(of: units)
    // A passthrough socket that the operator has added is not set-up's to close.
    let relay = SystemdUnit.passthroughSocket
    let removesRelay = files.contains(.remove(host.layout.passthroughUnit))
    func wanted(_ present: [String]) -> [String] {
      let relays =
        request.configuration.passthrough != nil || (present.contains(relay) && !removesRelay)
      return SystemdUnit.managed.filter { $0 != relay || relays }
    }
    var state = present
    state.enabled = wanted(present.enabled)
    state.started = wanted(present.started)
    if restarts { state.process = nil }
    let transition = ServiceTransition(
      target: state, reopensSockets: reopensSockets || replacesUnit, replacesUnit: replacesUnit)

    let changesUnits = files.contains { $0.path.hasPrefix(host.layout.unitDirectory + "/") }
    let keepsProcess = transition.commandsToRun(units).isEmpty
    reloadsToken = changesToken && keepsProcess
    if changesUnits || state != present || !keepsProcess || reloadsToken { service = transition }
  }

  // MARK: Checks

  /// The verdict of a rotation, with the CAs that the service will have.
  private static func check(
    _ pair: FilePlacement.NewPair, for service: PairRequirements, on host: any Host
  ) throws(CommandError) {
    let check = ReplacementCheck(
      chain: pair.chain, key: pair.key, replacing: try host.read(pair.slot.chain),
      for: service,
      by: .setUp(hasRecord: true))
    if check.exitCode == .success { return }
    let override = [
      "vault-redirector-install-certificate", "--force", pair.chain.name, pair.key.name,
    ].map(shellWord)
    let lines = check.lines + ["to use it anyway, first run: \(override.joined(separator: " "))"]
    throw CommandError(
      exitCode: check.exitCode,
      message: "--cert-path: the certificate is refused\n" + lines.joined(separator: "\n"))
  }

  /// A node that is no longer trusted costs nothing until it becomes active, and then every call.
  private static func checkTrust(
    _ finding: ClusterFinding, replacing present: DaemonConfiguration, on host: any Host
  ) throws(CommandError) {
    let rejected = finding.nodes.filter { $0.state == .untrusted }
    guard !rejected.isEmpty, present.probesNodes else { return }
    let accepted = host.discover(present, timeLimit: discoveryTimeLimit).nodes.filter(
      \.state.hasResponded
    ).map(\.name)
    let lost = rejected.filter { accepted.contains($0.name) }
    guard let first = lost.first else { return }
    throw CommandError(
      exitCode: .unavailable,
      message:
        "the new settings reject the certificate of \(lost.map(\.name).joined(separator: ", ")), "
        + "which the present ones accept (\(first.reason ?? "untrusted")). After a failover there, "
        + "clients would get 503. Keep its CA in --vault-cacert until the node has a new "
        + "certificate, or add --force")
  }

  /// A trial cannot tell whether a port is free, because the trial runs beside the process that has
  /// the ports.
  private func checkPorts() throws(CommandError) {
    let socketAddresses = units.filter(\.isActive).flatMap(\.listenAddresses)
    // A socket from systemd belongs to root, and stays with the process when its unit drops the port.
    var processPorts = runningService.flatMap { host.listeningPorts(of: $0) } ?? []
    // Set-up does not stop these units, so their ports stay taken when the process ends.
    let unmanagedSockets = try host.units(runningService?.socketNames ?? []).filter {
      $0.isActive && !SystemdUnit.managed.contains($0.name)
    }
    processPorts.subtract(unmanagedSockets.flatMap(\.tcpPorts))
    for endpoint in request.configuration.endpoints where endpoint.unixAddress == nil {
      let port = endpoint.address.port
      if processPorts.contains(port) { continue }
      guard let users = host.listeners(on: endpoint.address) else { continue }
      let isOwn = runningService?.user.map(users.contains) ?? false
      if isOwn || socketAddresses.contains(where: { $0.hasSuffix(":\(port)") }) { continue }
      let flag = endpoint.flags.last ?? "--port"
      let conflict =
        if let socket = unmanagedSockets.first(where: { $0.tcpPorts.contains(port) }) {
          "\(socket.name) listens on port \(port); stop and disable it"
        } else {
          "another program listens on port \(port); stop it"
        }
      throw CommandError(
        exitCode: .osError, message: "\(flag): \(conflict), or choose another port with \(flag)")
    }
  }

  private func checkEdits(_ paths: [String]) throws(CommandError) {
    if paths.isEmpty || request.arguments.isForced { return }
    var message = "written or edited by hand: \(paths.joined(separator: ", ")). "
    if paths.contains(host.layout.environmentFile), !losses.variables.isEmpty {
      message += "This run would replace or drop \(losses.variables.joined(separator: ", ")). "
    }
    message +=
      "Give what you still need from there as flags, and add --force, which keeps each file as FILE~"
    throw CommandError(exitCode: .configuration, message: message)
  }

  /// For `--dry-run`.
  var preview: [String] {
    func runs(_ commands: [[String]]?) -> [String] {
      (commands ?? []).map { "would run systemctl \($0.joined(separator: " "))" }
    }
    var lines = request.configuration.warnings.map { "warning: \($0)" }
    lines += runs(service?.commandsBeforeFiles(units))
    for file in files {
      lines.append("would \(file.action)\(file.shownText.isEmpty ? "" : ":")")
      lines += file.shownText.split(separator: "\n").map { "    \($0)" }
    }
    lines += runs(service?.commandsAfterFiles(units)) + runs(service?.commandsToRun(units))
    lines += runs(reloadCommands)
    return changesHost ? lines : lines + ["nothing to change"]
  }

  var changesHost: Bool { !files.isEmpty || service != nil }
}
