import Configuration

/// The unit's command before each start and each reload: installs a renewal of the pair that set-up has
/// copied. It runs as root, and the service waits for it, so it waits for no lock and no unit.
struct FollowSource {
  static let command = "follow-source"

  private let invocation: Invocation
  private let host: any Host

  init(_ invocation: Invocation, on host: any Host) {
    self.invocation = invocation
    self.host = host
  }

  func run() throws(CommandError) {
    // Before the lock: a mount that hangs must not keep other commands waiting.
    guard let survey = try SourceSurvey(of: invocation, on: host) else { return }
    guard let transaction = try Transaction(ifIdle: host) else {
      return host.say(
        "set-up's source is not followed this time: a set-up or renewal is running, or was "
          + "interrupted")
    }
    let recorded = try SourceRecords(on: host)
    var records = recorded
    var changes: [FileChange] = []
    var renewed: [PairSource] = []
    for (source, verdict) in try survey.verdicts(records: recorded) {
      switch verdict {
      case .live, .ignored, .unavailable(.gone): break
      case .unavailable(let failure): warn(of: source, "\(failure)")
      case .refused(let cause, _): warn(of: source, cause)
      case .renewal(let pair):
        changes += try installation(of: pair, in: source.slot).changes
        records.record(pair, in: source.slot)
        renewed.append(source)
      }
    }
    try transaction.run(changes + records.changes(since: recorded, in: host.layout))
    for source in renewed { host.say("installed the renewal in \(source.files)") }
  }

  private func installation(of pair: PairBytes, in slot: CertificateSlot) throws(CommandError)
    -> PairInstallation
  {
    // A drop-in may have given the service another user.
    let service = try? host.unit(SystemdUnit.service)
    return try PairInstallation(
      chain: pair.chain, key: pair.key, in: slot,
      keepsAccess: service.map(host.lacksKeyGroup) ?? false, on: host)
  }

  private func warn(of source: PairSource, _ cause: String) {
    host.complain("warning: the live pair stays, in place of \(source.files): \(cause)")
  }
}
