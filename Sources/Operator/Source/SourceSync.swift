import Configuration
import Handover

/// A sync: installs each changed source file that is acceptable, and lists the rejected ones in the
/// refusals file. `OperatorCommand` runs it.
///
/// This folder has the steps of a sync. `SourceSurvey` reads the source files. `SourceJudge` gives
/// each a *verdict*, using the checksums of earlier content in `SourceRecords`. In this folder:
///
/// - A *source* is one source file, or the two files of a pair. A *copy* is its installed copy.
/// - The *service's directory* is /etc/vault-redirector.
///
/// systemd runs a sync as root at each start, reload and stop of the service, and from a timer. The
/// service may be waiting for the sync. So to avoid a deadlock, a sync never starts or stops a
/// unit. Nor does it wait for the lock, whose holder may be waiting for the service. It sends no
/// signal, since the daemon watches its files.
///
/// The unit `vault-redirector-follow`, the commands `follow-source` and `follow-tick`, and some
/// messages say "follow", the older word for sync.
struct SourceSync {
  /// What started the sync. The raw value is the command's name after `--operator`.
  enum Occasion: String {
    /// A start, reload or stop of the service.
    case job = "follow-source"
    /// The timer. Such a sync logs only what it changes, since it runs every minute.
    case tick = "follow-tick"
  }

  static let timer = "vault-redirector-follow.timer"

  private let occasion: Occasion
  private let survey: SourceSurvey
  private let host: any Host

  /// Reads the source files before any lock is taken, so that a hung mount blocks no other command.
  init(_ invocation: Invocation, at occasion: Occasion = .job, on host: any Host) {
    self.occasion = occasion
    self.host = host
    survey = SourceSurvey(of: invocation, on: host)
  }

  /// Prepares a sync for the timer. The timer's sync runs in a unit of its own, so it must ask
  /// systemd for the service's arguments and environment.
  init(tickOn host: any Host) throws(CommandError) {
    guard let service = try host.unit(SystemdUnit.service) else {
      throw CommandError(exitCode: .configuration, message: "cannot read \(SystemdUnit.service)")
    }
    let invocation = try Invocation(estimatedFrom: service, on: host)
    // Use the service's OpenSSL variables, to judge certificates as the service would. The
    // variables can change which certificates OpenSSL loads, and which roots it trusts.
    try host.startOpenSSL(
      with: invocation.environment.filter { name, _ in
        name.hasPrefix("OPENSSL_") || name.hasPrefix("SSL_CERT_")
      })
    self.init(invocation, at: .tick, on: host)
  }

  /// Whether this sync may install files. With `--cert-watch off` the timer must not, so that the
  /// operator can stage files for a later reload or restart.
  private var installs: Bool { occasion == .job || survey.settings?.watchesCredentials != false }

  func run() throws(CommandError) {
    // Plan first, and take the lock only if there is work. An install command in `ExecStartPre=`
    // cannot wait for the lock. If a sync held the lock, that command would skip its certificate.
    var plan = try makePlan()
    if plan.hasWork || Journal.Phase.present(on: host) != nil {
      guard let transaction = try beginTransaction(for: plan) else { return }
      // Another command may have changed the copies or the records before the lock was taken.
      plan = try makePlan()
      try carryOut(plan, in: transaction)
    }
    if occasion == .job { log(plan) }
  }

  /// Takes the lock, and rolls back any interrupted transaction. Returns nil if:
  ///
  /// - Another command has the lock.
  /// - The rollback fails, or would need `systemctl` to restore units, which a sync must leave
  ///   alone. The refusals file then gets a line saying that the interrupted transaction blocks the
  ///   sync.
  private func beginTransaction(for plan: Plan) throws(CommandError) -> Transaction? {
    do {
      let transaction = try Transaction(leavingUnitsAloneOn: host)
      if transaction == nil, occasion == .job, plan.hasWork {
        host.say("set-up's sources are not followed this time: a set-up or renewal is running")
      }
      return transaction
    } catch {
      guard let phase = Journal.Phase.present(on: host) else { throw error }
      let line = host.refuseJournal(in: phase, remedy: error)
      if occasion == .job { host.complain("warning: \(line)") }
      return nil
    }
  }

  // MARK: Planning

  private struct Plan {
    let verdicts: SourceSurvey.Verdicts
    var accepted: [(source: Source, content: Source.Content)] = []
    var recordChanges: [FileChange] = []
    var hasWork = false

    var rejections: [SourceRejection] { verdicts.compactMap(\.verdict.rejection) }
  }

  private func makePlan() throws(CommandError) -> Plan {
    let recorded = try SourceRecords(on: host)
    var records = recorded
    var plan = Plan(verdicts: survey.verdicts(records: recorded))
    for (source, verdict) in plan.verdicts {
      switch verdict {
      case .accepted(let contents, let remainder) where installs:
        plan.accepted.append((source, contents.copy))
        records.recordCopy(of: contents.copy, to: source.copyPaths)
        // Record the source's checksum, so that later syncs treat the source as unchanged. Skip
        // this while a rejection remains (`remainder`). Otherwise, once someone edited the copy,
        // syncs would stop judging the source, and stop reporting the rejection.
        if remainder == nil { records.markLatest(contents.source, for: source.copyPaths) }
      case .equalsCopy(let contents):
        // Suppose that someone writes the same new CAs or token to both the source file and the
        // copy. `copiedChecksums` then still has the old content's checksum, so update it.
        // Otherwise a sync would ignore a later change of the source file back to the old content.
        if !FileKind.pairs.contains(source.kind) {
          records.recordCopy(of: contents.copy, to: source.copyPaths)
        }
        // Record the source's checksum. Otherwise, once an agent renews the copy, the source would
        // look changed, and a sync could overwrite the renewal.
        records.markLatest(contents.source, for: source.copyPaths)
      case .ignored(.covered(let content)): records.markLatest(content, for: source.copyPaths)
      case .accepted, .notRead, .ignored, .rejected: break
      }
    }
    plan.recordChanges = records.changes(since: recorded, in: host.layout)
    plan.hasWork =
      !plan.accepted.isEmpty || !plan.recordChanges.isEmpty
      || host.refusals != host.refusals(updatedTo: plan.rejections, adds: installs)
    return plan
  }

  // MARK: Acting

  private func carryOut(_ plan: Plan, in transaction: Transaction) throws(CommandError) {
    var rejections = plan.rejections
    defer { host.publishIfPossible(host.refusals(updatedTo: rejections, adds: installs)) }
    do {
      var changes: [FileChange] = []
      for (source, content) in plan.accepted {
        changes += try installation(of: content, from: source)
      }
      try transaction.run(changes + plan.recordChanges)
    } catch {
      let failed = plan.accepted.map(\.source)
      rejections.removeAll { failed.contains($0.source) }
      rejections += failed.map { SourceRejection($0, .obstacle("\(error)")) }
      throw error
    }
    for (source, _) in plan.accepted { host.say("installed the renewal in \(source.files)") }
  }

  private func installation(of content: Source.Content, from source: Source) throws(CommandError)
    -> [FileChange]
  {
    // The service normally reads new files through `Layout.group`. If a drop-in runs the service as
    // a user outside that group, the files must keep their old permissions instead.
    let keepsAccess = (try? host.unit(SystemdUnit.service)).map(host.lacksKeyGroup) ?? false
    guard FileKind.pairs.contains(source.kind) else {
      let file = try ReplacedFile(
        source.copyPaths[0], with: content[0], keepsAccess: keepsAccess, host)
      return [file.replacement]
    }
    let slot = CertificateSlot(chain: source.copyPaths[0], key: source.copyPaths[1])
    return try PairInstallation(
      chain: content[0], key: content[1], in: slot, keepsAccess: keepsAccess, on: host
    ).changes
  }

  private func log(_ plan: Plan) {
    let remedies = SourceRemedies(for: plan.rejections, on: host)
    for line in host.refusalsOfHost + plan.rejections.map(remedies.line) {
      host.complain("warning: \(line)")
    }
    for (source, verdict) in plan.verdicts {
      if verdict == .ignored(.putBack) {
        host.say(
          "\(source.files): earlier content has been put back, and \(source.copyPaths[0]) stays")
      }
      if verdict == .ignored(.newer) {
        let pair = HeldBackPair(source: source)
        host.say("\(pair.problem); \(pair.remedy)")
      }
    }
  }
}
