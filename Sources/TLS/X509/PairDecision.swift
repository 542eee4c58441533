/// Whether a new pair replaces the live one. Every caller gets its decision here.
///
/// A person can correct any fault. Where nobody watches, a false refusal lets the live certificate
/// expire, so only a pair that is worse is refused.
///
/// | The new pair | Command, set-up | Reload, hook, AWS module | Following |
/// |---|---|---|---|
/// | shares no name | 65 | skip (the hook exits with 0) | refuse |
/// | lacks some names | 65 | install, with a warning | refuse until the last day |
/// | is rejected by clients | 69 | refuse, unless the live pair has that fault | the same |
/// | loses the system's trust | 69 | refuse until the last sixth | refuse until the last day |
/// | ends at an unknown CA | 69 | install | refuse until the last day |
/// | loses a needed clientAuth | 69 | refuse, but a reload installs | refuse |
/// | is older | 0; see `Caller.setupCommand` | install | refuse, unless live came from this source |
/// | is valid within an hour | 69 | wait | refuse until then |
///
/// The last sixth and the last day are those of the live leaf's lifetime, and the last day is at
/// most a sixth. Once that leaf has expired, the last two columns object only to a pair that shares
/// no name or, for following, is older. To wait, the hook installs the pair and the daemon serves
/// it once it is valid. An earlier restart would serve it too early, so the AWS module keeps the
/// old pair instead. A pair that cannot be loaded never gets here: the commands exit with 64, 66 or
/// 78.
package struct PairDecision: Sendable {
  package enum Caller: Equatable, Sendable {
    /// The daemon, for files that are already in place.
    case reload
    /// A renewal tool's hook, or a script that goes by `--check-replacement`.
    case hook
    /// For set-up's source, whose path another program may have come to use.
    ///
    /// - Parameter isCurrentFromSource: an older pair in the source is then the operator's undo.
    case sync(isCurrentFromSource: Bool)
    case command(isForced: Bool)
    /// - Parameter hasRecord: without a record of an earlier copy, only the dates show whether the
    ///   live pair is a renewal of the given one.
    case setupCommand(hasRecord: Bool)
  }

  package enum Action: Equatable, Sendable {
    case install
    /// It is acceptable from this Unix time on. Until then, the live pair is the better one to serve.
    case wait(until: Int64)
    /// It is not meant to replace the live pair.
    case skip
    case reject
  }

  /// Far more than the clocks of a CA and of this host should differ by.
  private static let waitSecondsMax: Int64 = 3600

  package let action: Action
  /// The faults for which this caller does not install the pair now.
  package let objections: [PairFault]
  /// The faults that this caller accepts.
  package let tolerated: [PairFault]
  /// What else is worth knowing about the new chain.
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

/// Which faults count for one caller, beside one live pair.
private struct Rules {
  private static let day: Int64 = 86_400

  private let caller: PairDecision.Caller
  /// No client accepts the live pair, so nothing is worse than keeping it.
  private var isCurrentUseless = true
  /// The live leaf is about to expire, so a doubt about the new CA or a dropped name must not stop
  /// its renewal.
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
      // It tries again each minute, and its refusal raises an alert, so its waivers can wait.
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
    // Even beside an expired leaf: once it was live, the real renewal would share no name with it.
    case .noSharedName: return true
    case .older:
      return [.sync(isCurrentFromSource: false), .setupCommand(hasRecord: false)].contains(caller)
    case _ where isAttended: return true
    case _ where isCurrentUseless: return false
    // This host may just lack a new public root.
    case .rejected(let rejection) where rejection.cause == .lostSystemTrust: return !isUrgent
    case .rejected(let rejection): return !currentRejections.contains(rejection.cause)
    case .lostNames, .otherAuthority: return isSync && !isUrgent
    // Outbound connections read the files themselves, so a reload's refusal would protect nothing.
    case .lostClientAuth: return caller != .reload
    }
  }

  /// Whether this objection means that the pair is no mistake, but meant for something else.
  func skips(_ fault: PairFault) -> Bool {
    switch fault {
    case .noSharedName: !isAttended
    case .older: isAttended
    case .rejected, .lostNames, .otherAuthority, .lostClientAuth: false
    }
  }
}
