import Sys
import TLS

/// Decides what set-up does, from the request, the host and one run of discovery. It changes
/// nothing, and makes every check before the first step.
package struct SetupPlan {
  /// An older unit here, such as the Python program's, would override the packaged one.
  static let localUnitPath = "\(SystemdUnit.directory)/\(SystemdUnit.service)"

  private(set) var steps: [SetupStep] = []
  /// What the operator should know, and has left to do.
  let notes: SetupNotes
  /// Without one, a failed diagnosis is no surprise.
  let hasTarget: Bool
  private let request: SetupRequest
  private var host: SetupHost { request.host }

  package init(_ request: SetupRequest, _ finding: ClusterFinding) throws(StartupError) {
    self.request = request
    hasTarget = finding.target != nil
    let clusterID = try finding.cluster(pinned: request.options.probes.clusterId?.value)
    let settings = try ServiceSettings(request)
    let dropIns = try Self.pauseDropIns(request)
    notes = SetupNotes(
      request, settings, finding, clusterID: clusterID, pausesHere: !dropIns.isEmpty)

    let environment = settings.environmentFile(clusterID: clusterID).content
    var wanted = settings.placement.copies
    wanted.append(ManagedFile(path: host.environmentFile, content: environment, affects: .service))
    wanted += SocketUnits.files(for: request.configuration) + dropIns
    if request.configuration.consulHostPort != nil { wanted.append(Self.consulDropIn) }
    let changes = try FileChanges(wanted: wanted, host: host)
    let hasLocalUnit = try host.checksum(Self.localUnitPath) != nil

    if let pair = settings.placement.pair { try installCertificate(pair.chain, pair.key) }
    let needsRestart = !steps.isEmpty || !changes.scopes.isSubset(of: [.nothing]) || hasLocalUnit
    if needsRestart, isActive(SystemdUnit.service), finding.target == nil {
      throw StartupError(
        exitCode: .unavailable,
        message: "the service is running, and the new settings find no active node: "
          + "\(finding.reason ?? "no response"). To apply them anyway, stop the service first")
    }
    try checkPorts()
    try checkEdits(changes.edited + (hasLocalUnit ? [Self.localUnitPath] : []))
    apply(changes, replacesLocalUnit: hasLocalUnit, needsRestart: needsRestart)
  }

  private static let consulDropIn = ManagedFile(
    "\(SystemdUnit.directory)/\(SystemdUnit.service).d/consul.conf",
    lines: [
      "# Written by vault-redirector-setup. At a reboot, the agent runs until the drain has ended.",
      "[Unit]", "After=consul.service",
    ], affects: .nothing)

  private func isActive(_ unit: String) -> Bool { host.unit(unit)?.isActive ?? false }

  // MARK: Checks

  private static func pauseDropIns(_ request: SetupRequest) throws(StartupError) -> [ManagedFile] {
    let redirectors = request.redirectorAddresses
    let units = request.host.units.filter { SystemdUnit.vaultServices.contains($0.name) }
    if redirectors.isEmpty || units.isEmpty { return [] }
    guard request.host.hasProgram("curl") else {
      throw StartupError(exitCode: .configuration, message: "--pause: needs curl; install it")
    }
    return try units.map { unit throws(StartupError) in
      let dropIn = try PauseDropIn(for: unit, redirectors: redirectors, host: request.host)
      return ManagedFile(
        path: dropIn.path, content: .text(dropIn.text, shown: dropIn.text), affects: .nothing)
    }
  }

  private mutating func installCertificate(_ chain: String, _ key: String) throws(StartupError) {
    var isInstalled = true
    for (source, live) in [(chain, FilePlacement.chainPath), (key, FilePlacement.keyPath)] {
      let isSame = try host.checksum(source) == host.checksum(live)
      if !isSame || !host.isReadableByService(live) { isInstalled = false }
    }
    if isInstalled { return }
    var tls = TLSConfiguration(credentials: [.init(certificate: chain, key: key)])
    tls.knownRootsPath = request.configuration.tls?.knownRootsPath
    let check = ReplacementCheck(tls, livePath: FilePlacement.chainPath)
    guard check.exitCode == .success else {
      let override = ["vault-redirector-install-certificate", "--force", chain, key].map(shellWord)
      let lines = check.lines + ["to use it anyway, first run: \(override.joined(separator: " "))"]
      throw StartupError(
        exitCode: check.exitCode,
        message: "--cert-path: the certificate is refused\n" + lines.joined(separator: "\n"))
    }
    steps.append(.installCertificate(chain: chain, key: key))
  }

  /// Otherwise a working service would be stopped for one that cannot start.
  private func checkPorts() throws(StartupError) {
    let socketPorts = host.units.filter(\.isActive).flatMap(\.ports)
    let serviceUser = isActive(SystemdUnit.service) ? host.unit(SystemdUnit.service)?.user : nil
    for endpoint in request.configuration.endpoints where endpoint.unixAddress == nil {
      let port = endpoint.address.port
      let isOwn = serviceUser.map { host.listeners[port]?.contains($0) ?? false } ?? false
      if isOwn || socketPorts.contains(port) || !host.isInUse(endpoint.address) { continue }
      let flag = endpoint.flags.last ?? "--port"
      throw StartupError(
        exitCode: .osError,
        message: "\(flag): another program listens on port \(port); stop it, or choose another "
          + "port with \(flag)")
    }
  }

  private func checkEdits(_ paths: [String]) throws(StartupError) {
    if paths.isEmpty || request.arguments.isForced { return }
    throw StartupError(
      exitCode: .configuration,
      message: "written or edited by hand: \(paths.joined(separator: ", ")). Give what you still "
        + "need from there as flags, and add --force, which keeps each file as FILE~")
  }

  // MARK: Steps

  private mutating func apply(_ changes: FileChanges, replacesLocalUnit: Bool, needsRestart: Bool) {
    let service = SystemdUnit.service
    var sockets = [SystemdUnit.socket]
    if request.configuration.passthrough != nil { sockets.append(SystemdUnit.passthroughSocket) }

    // A running service takes no new socket. Otherwise the sockets stay open, and clients wait there.
    let stopsAll =
      replacesLocalUnit || changes.scopes.contains(.sockets) || !sockets.allSatisfy(isActive)
    if stopsAll {
      systemctl(
        "stop", [service, SystemdUnit.socket, SystemdUnit.passthroughSocket].filter(isActive))
    }
    if replacesLocalUnit {
      systemctl("disable", [service])
      steps += [.backUp(Self.localUnitPath), .remove(Self.localUnitPath)]
    }
    if changes.removed.contains(SocketUnits.passthroughPath) {
      systemctl("disable", [SystemdUnit.passthroughSocket])
    }
    steps += changes.edited.map(SetupStep.backUp)
    steps += changes.removed.map(SetupStep.remove)
    steps += changes.written.map(SetupStep.write)
    if replacesLocalUnit || !changes.scopes.isSubset(of: [.service]) {
      steps.append(.systemctl(["daemon-reload"]))
    }

    let units = sockets + [service]
    systemctl("enable", units.filter { replacesLocalUnit || host.unit($0)?.isEnabled != true })
    if stopsAll {
      systemctl("start", units)
    } else if needsRestart || !isActive(service) {
      if isActive(service) { steps.append(.markVerified) }
      systemctl("restart", [service])
    }
    if let checksums = changes.newChecksums { steps.append(.write(checksums.file)) }
  }

  private mutating func systemctl(_ verb: String, _ units: [String]) {
    if !units.isEmpty { steps.append(.systemctl([verb] + units)) }
  }
}

extension SetupPlan {
  /// What `vault-redirector-setup` finds in its staging directory, by file name. It runs `steps`,
  /// and prints `notes` after the diagnosis. Empty for a dry run.
  package func stagedFiles(in stage: String) -> [String: String] {
    if request.arguments.isDryRun { return [:] }
    var files = ["notes": notes.text]
    var script = "has_target=\(hasTarget)\n"
    for (index, step) in steps.enumerated() {
      if case .write(let file) = step, case .text(let text, _) = file.content {
        files["\(index)"] = text
      }
      script += step.command(staged: "\(stage)/\(index)").map(shellWord).joined(separator: " ")
      script += "\n"
    }
    files["steps"] = script
    return files
  }

  /// What is printed before the steps, or in their place.
  package var preamble: String {
    let summary = steps.isEmpty ? "nothing to change\n" : ""
    guard request.arguments.isDryRun else { return summary }
    let warnings = request.configuration.warnings.map { "warning: \($0)\n" }
    return warnings.joined() + summary + steps.map(\.preview).joined() + notes.text
  }
}

extension SetupRequest {
  /// The values of `--pause`, each as `NAME:PORT`.
  var redirectorAddresses: [String] {
    arguments.redirectors.map { "\($0.host):\($0.port ?? configuration.port(of: .admin) ?? 0)" }
  }
}
