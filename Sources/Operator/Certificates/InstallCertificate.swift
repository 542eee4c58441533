import Configuration
import Sys
import TLS

/// The install command, `vault-redirector-install-certificate`: checks a new pair, and then
/// installs it. `OperatorCommand` runs it for an operator, or as a *hook* of certbot or lego.
///
/// This folder has the steps of replacing a pair, some of which a sync and the setup command share.
/// `CertificateSlot` picks the paths, `ReplacementCheck` checks the pair, `PairInstallation` plans
/// the writes, and `ReadTrial` tests that the service can read the result.
///
/// Known limits: in these cases the command can succeed without a warning, although the service
/// keeps its old certificate or cannot start again.
///
/// - The unit is not named `vault-redirector.service`, as with a template's instance.
/// - `ExecStart=` starts the daemon through a wrapper script that is also named `vault-redirector`.
/// - `RootDirectory=` or a bind mount gives the service another `/etc/vault-redirector`.
/// - An `ExecStartPre=` copies in another pair, which overwrites the new pair.
/// - The service runs as root without `CAP_DAC_OVERRIDE`, and another user runs this command and so
///   owns the new files.
///
/// A non-root user has two more limits:
///
/// - The command can exit with 71 if an installed file has a group that the user is not in.
/// - Without D-Bus, the command cannot see the service's `User=` or its drop-ins.
struct InstallCertificate {
  /// What to do after editing the unit. The restart is needed because the running daemon keeps its
  /// old user, groups and environment, and so may not see the new pair.
  static let stepsAfterUnitChange =
    "run `systemctl daemon-reload`, repeat this command, and only then run "
    + "`systemctl restart vault-redirector`"
  private static let wrapperRemedy =
    "check the pair with `vault-redirector --check-replacement`, and copy it yourself; or set "
    + "VAULT_REDIRECTOR_CERT_PATH and VAULT_REDIRECTOR_KEY_PATH in the unit's environment, "
    + stepsAfterUnitChange

  let request: RenewalRequest
  let host: any Host

  func run() -> ExitCode {
    do {
      try install()
      return .success
    } catch {
      host.complain("nothing was installed: \(error)")
      return error.exitCode
    }
  }

  private func install() throws(CommandError) {
    let chain = NamedBytes(name: request.chain, bytes: try host.readStream(request.chain))
    let key = NamedBytes(name: request.key, bytes: try host.readStream(request.key))
    // Do not wait for the lock when run from the service's own unit. A setup command may hold the
    // lock while it waits for the service, so each would wait for the other.
    let begun =
      try host.isInsideService ? Transaction(withoutWaitingOn: host) : Transaction(on: host)
    guard let transaction = begun else {
      return host.say(
        "skipped \(request.chain): a set-up or renewal is running, and the service cannot wait for it"
      )
    }
    host.ignoreSignals()
    let invocation = serviceInvocation()
    let settings = invocation?.settings
    let slot = try CertificateSlot.choose(
      for: CertificateFacts.ofLeaf(in: chain.bytes)?.keyType, in: settings, on: host)
    let check = ReplacementCheck(
      chain: chain, key: key, replacing: try host.read(slot.chain),
      for: requirements(of: slot, in: settings), by: request.caller)

    if check.actions == [.skip] {
      let reason = "it shares no name with \(slot.chain), so it is no renewal"
      return host.say("skipped \(request.chain): \(reason)")
    }
    if check.exitCode != .success {
      for line in check.lines { host.complain(line) }
      throw CommandError(exitCode: check.exitCode, message: Self.remedy(for: check.exitCode))
    }
    let service = try? host.unit(SystemdUnit.service)
    // If the service is running, refuse to install files that it might not use or could not read,
    // unless `--force` is given. A stopped service has no clients to lose.
    let protectsService = service?.isActive == true && !request.isForced
    let hasWrapper = invocation?.hasWrapper == true
    if hasWrapper, protectsService, !host.exists(slot.chain) {
      throw CommandError(
        exitCode: .configuration,
        message:
          "a wrapper starts the daemon, and \(slot.chain) is missing, so the running service "
          + "reads other files; \(Self.wrapperRemedy). To install these files anyway, add --force")
    }
    for line in check.lines + check.approval(for: slot.files) { host.say(line) }

    let isSlotAssumed = hasWrapper && settings?[.certPath] == nil
    if isSlotAssumed {
      host.complain(
        "warning: a wrapper starts the daemon, and no setting names a certificate, so set-up's names "
          + "are assumed: \(slot.files). If the service reads other files, \(Self.wrapperRemedy)")
    }
    let sources = Source.all(in: invocation?.environment ?? [:], host.layout)
    try write(
      chain: chain.bytes, key: key.bytes, to: slot, of: service,
      superseding: sources.first { $0.copyPaths == slot.paths },
      in: transaction,
      refusesUnreadable: protectsService && !isSlotAssumed)
    host.endRefusals(of: invocation)
    switch check.reloadAction {
    case .install where slot.isChainCredential || slot.isKeyCredential:
      host.say(
        "systemd copies a credential at the start; to serve it: systemctl restart vault-redirector")
    case .install: break
    case .wait:
      host.say("the running service serves it once it is valid; do not restart before that")
    case .skip, .reject:
      host.say("a reload refuses it; to serve it: systemctl restart vault-redirector")
    }
  }

  /// Installs the pair in `slot`, and prints the result.
  ///
  /// - Parameters:
  ///   - service: Nil if the service's unit does not exist or cannot be queried.
  ///   - refusesUnreadable: Whether to fail, rather than warn, if the service cannot read the pair.
  private func write(
    chain: [UInt8], key: [UInt8], to slot: CertificateSlot, of service: SystemdUnit?,
    superseding source: Source?, in transaction: Transaction, refusesUnreadable: Bool
  ) throws(CommandError) {
    let lacksKeyGroup = service.map(host.lacksKeyGroup) ?? false
    let installation = try PairInstallation(
      chain: chain, key: key, in: slot, keepsAccess: lacksKeyGroup, on: host)
    var warnings: [String] = []
    var changes = installation.changes
    if let source { changes += try supersede(source, warnings: &warnings) }
    try transaction.run(changes) { () throws(CommandError) in
      guard let service, lacksKeyGroup else { return }
      if service.needsDaemonReload {
        host.complain(
          "warning: \(service.name) has changed on disk, and the files' access follows the unit that "
            + "systemd has loaded; \(Self.stepsAfterUnitChange)")
      }
      // If this command creates a file, only warn when the service cannot read the pair, because
      // the operator's script may set the new file's permissions afterwards.
      let isBinding = refusesUnreadable && !installation.createsFile
      let trial = ReadTrial(
        service: service, installation: installation, isBinding: isBinding, host: host)
      warnings += try trial.run()
    }
    for warning in warnings { host.complain("warning: \(warning)") }
    for link in installation.replacedLinks {
      host.say(
        "\(link) was a symbolic link, and is now a file: later changes of its target no longer reach "
          + "the service")
    }
    // Print the serial number, so that the operator notices a wrong certificate. For example, an
    // operator may install the `~` backups to undo a rotation. If that rotation was rejected, it
    // made no backups, so the `~` files are one certificate too old.
    if let leaf = CertificateFacts.ofLeaf(in: chain) {
      host.say("serial=\(leaf.serial), valid until \(WallClock.text(leaf.notAfter))")
    }
    host.say("\(installation.changes.isEmpty ? "already installed:" : "installed") \(slot.files)")
  }

  /// Records the checksums of the source files' present content. The next sync then treats those
  /// files as unchanged, and does not copy them over the pair that this command installs.
  private func supersede(_ source: Source, warnings: inout [String]) throws(CommandError)
    -> [FileChange]
  {
    switch host.read([source])[0] {
    case .success(let reading):
      let recorded = try SourceRecords(on: host)
      var records = recorded
      records.supersede(reading.content, for: source.copyPaths)
      return records.changes(since: recorded, in: host.layout)
    case .failure(let failure):
      if failure.mayBeReadableLater {
        warnings.append(
          "if set-up's source has changed, it may be installed in place of this pair, because this "
            + "command cannot read that source: \(failure)")
      }
      return []
    }
  }

  private func requirements(of slot: CertificateSlot, in settings: Settings?) -> PairRequirements {
    var service =
      settings?.requirements(ofPairAt: slot.chain, resolve: host.resolvedPath) ?? PairRequirements()
    // If OpenSSL cannot use the configured TLS policy, fall back to the `intermediate` policy
    // rather than fail. A daemon that started with earlier settings may still be running, and its
    // certificate must not expire.
    if !service.policy.isUsable { service.policy = .intermediate }
    return service
  }

  /// The arguments and environment of the service's next start, or nil if they cannot be read.
  ///
  /// A failure is only a warning, because a broken unit's daemon may still be running with a
  /// certificate that needs renewing.
  private func serviceInvocation() -> Invocation? {
    do {
      if let expanded = try host.expandedInvocation() { return expanded }
    } catch {
      host.complain("warning: taking the paths from the environment file: \(error)")
    }
    do { return try Invocation(estimatedOn: host) } catch {
      host.complain("warning: cannot read the service's settings; assuming set-up's pair: \(error)")
      return nil
    }
  }

  private static func remedy(for exitCode: ExitCode) -> String {
    switch exitCode {
    case .lostName: "have it issued for every name, or add --force if no client uses the lost ones"
    case .unavailable: "clients would reject this certificate; add --force if yours accept it"
    default: "the service could not start with this pair, so --force does not apply"
    }
  }
}
