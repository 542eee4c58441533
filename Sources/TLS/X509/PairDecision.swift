/// Decides whether a new pair replaces the current one, for the daemon and for the commands.
///
/// The install and setup commands are strict, because an operator is there to correct the fault.
/// The other callers run unattended. They reject only a pair that is worse than the current one,
/// because a mistaken rejection blocks the renewal, and the current certificate then expires. The
/// table shows what each caller does. A number is the exit code of a command that refuses the pair.
///
/// | The new pair | Install or setup command | Reload, certbot hook, AWS module | Sync |
/// |---|---|---|---|
/// | has none of the current names | 65 | skip (the hook exits with 0) | reject |
/// | lacks some names | 65 | install, with a warning | reject until the last day |
/// | is rejected by clients | 69 | reject if the fault is new | reject if the fault is new |
/// | loses the system's trust | 69 | reject until the last sixth | reject until the last day |
/// | ends at an unknown CA | 69 | install | reject until the last day |
/// | loses a needed clientAuth | 69 | reject, but a reload installs | reject |
/// | is older | install, but see `hasRecord` | install | reject, unless `isCurrentFromSource` |
/// | becomes valid within an hour | 69 | wait | reject until then |
///
/// - "The last sixth" and "the last day" are parts of the current leaf's lifetime. "Until the last
///   day" means until both parts have begun.
/// - Once the current leaf has expired, an unattended caller objects only to a pair that shares no
///   name. A sync also still objects to an older pair.
/// - "Wait" means that the hook installs the pair, and the daemon serves it once it is valid. The
///   AWS module keeps the old pair instead, because a restart would serve the new pair too early.
/// - A pair that cannot be loaded never gets here: the commands exit with 64, 66 or 78.
package struct PairDecision: Sendable {
  package enum Caller: Equatable, Sendable {
    /// The daemon, for files that are already in place.
    case reload
    /// A renewal tool's hook, or a script that acts on the output of `--check-replacement`.
    case hook
    /// A sync of a source file. A sync is stricter than a reload, because another program may have
    /// written an unrelated pair to the source file's path.
    ///
    /// - Parameter isCurrentFromSource: the current pair was copied from this source file. An older
    ///   pair in that file then means that the operator is undoing a renewal.
    case sync(isCurrentFromSource: Bool)
    case command(isForced: Bool)
    /// - Parameter hasRecord: if false, a pair that is older than the current pair is skipped,
    ///   because installing it might undo a renewal. `FilePlacement` passes false if no checksum
    ///   shows which pair was last copied.
    case setupCommand(hasRecord: Bool)
  }

  package enum Action: Equatable, Sendable {
    case install
    /// The new pair is acceptable from this Unix time on. Until then, serve the current pair.
    case wait(until: Int64)
    /// The new pair is not meant to replace the current one.
    case skip
    case reject
  }

  /// The longest wait for a certificate to become valid. It far exceeds any normal clock skew.
  private static let waitSecondsMax: Int64 = 3600

  package let action: Action
  /// The faults for which this caller does not install the pair now.
  package let objections: [PairFault]
  /// The faults that this caller accepts.
  package let tolerated: [PairFault]
  /// Warnings about the new chain that are not faults.
  package let warnings: [TLSWarning]

  /// - Parameter now: Unix time.
  package init(_ replacement: Replacement, by caller: Caller, at now: Int64) {
    let rules = Rules(caller, replacement, now: now)
    let (faults, warnings) = replacement.faults(at: now)
    self.warnings = warnings
    objections = faults.filter(rules.objects)
    tolerated = faults.filter { !rules.objects(to: $0) }

    if objections.isEmpty {
      action = .install
    } else if objections.contains(where: rules.skips) {
      action = .skip
    } else if !rules.isAttended, let start = Self.imminentStart(of: replacement.new, after: now),
      !replacement.faults(at: start).faults.contains(where: rules.objects)
    {
      action = .wait(until: start)
    } else {
      action = .reject
    }
  }

  private static func imminentStart(of chain: CertificateChain, after now: Int64) -> Int64? {
    chain.facts.map(\.notBefore).filter { $0 > now && $0 <= now + waitSecondsMax }.max()
  }
}

/// Decides which faults of a new pair a caller objects to, given the current pair.
private struct Rules {
  private static let day: Int64 = 86_400

  private let caller: PairDecision.Caller
  /// The current leaf is missing, or clients reject it for its dates. Almost any new pair is then
  /// better.
  private var isCurrentUseless = true
  /// The current leaf is about to expire. An unknown CA or a dropped name then no longer stops its
  /// renewal.
  private var isUrgent = true
  private var currentRejections: [CertificateVerdict.Rejection.Cause] = []

  init(_ caller: PairDecision.Caller, _ replacement: Replacement, now: Int64) {
    self.caller = caller
    guard !isAttended, let current = replacement.current else { return }
    let leaf = current.leaf.facts
    let verdict = CertificateVerdict(
      current, file: replacement.file, replacing: nil, roots: replacement.roots, now: now)
    currentRejections = verdict.rejections.map(\.cause).filter { $0 != .leafValidity }
    if isSync {
      // A sync can afford to reject renewals until the current leaf's last day, because it retries
      // each minute, and its rejection raises an alert.
      isCurrentUseless = now > leaf.notAfter
      isUrgent = now >= max(leaf.lastSixthStart, leaf.notAfter - Self.day)
    } else {
      isCurrentUseless = !current.leaf.isValid(at: now)
      isUrgent = now >= leaf.lastSixthStart
    }
  }

  var isAttended: Bool {
    switch caller {
    case .command, .setupCommand: true
    case .reload, .hook, .sync: false
    }
  }

  private var isSync: Bool { if case .sync = caller { true } else { false } }

  func objects(to fault: PairFault) -> Bool {
    if caller == .command(isForced: true) { return false }
    switch fault {
    // This fault counts even if the current leaf has expired. If an unrelated pair were installed,
    // the real renewal would share no name with it, and so could not replace it.
    case .noSharedName: return true
    case .older:
      return [.sync(isCurrentFromSource: false), .setupCommand(hasRecord: false)].contains(caller)
    case _ where isAttended: return true
    case _ where isCurrentUseless: return false
    // The system's CAs do not verify the new chain, but they may just lack a new public root. So
    // accept the pair if the current leaf expires soon.
    case .rejected(let rejection) where rejection.cause == .lostSystemTrust: return !isUrgent
    case .rejected(let rejection): return !currentRejections.contains(rejection.cause)
    case .lostNames, .otherAuthority: return isSync && !isUrgent
    // A reload tolerates this fault. Outbound connections read the files themselves, so they would
    // present the new pair even if the reload rejected it.
    case .lostClientAuth: return caller != .reload
    }
  }

  /// Whether this objection skips the pair instead of rejecting it, because the pair is not meant
  /// to replace the current one.
  func skips(_ fault: PairFault) -> Bool {
    switch fault {
    case .noSharedName: !isAttended
    case .older: isAttended
    case .rejected, .lostNames, .otherAuthority, .lostClientAuth: false
    }
  }
}
