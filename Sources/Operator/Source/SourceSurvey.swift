import Configuration
import Sys
import TLS

/// The sources of the copies that a service reads, as they were at one moment.
struct SourceSurvey {
  typealias Verdicts = [(source: Source, verdict: SourceVerdict)]

  private var sources: [Source]
  private var outcomes: [SourceReader.Outcome] = []
  /// Nil without a recorded source.
  private(set) var settings: Settings?
  private let host: any Host

  /// Reads the sources, which can take 2 s.
  init(of invocation: Invocation, on host: any Host) {
    self.host = host
    sources = Source.all(in: invocation.environment, host.layout)
    if sources.isEmpty { return }
    let settings = invocation.settings
    self.settings = settings
    sources.removeAll { !$0.copied.isRead(with: settings, invocation.environment, host.layout) }
    outcomes = host.read(sources)
  }

  /// Compares the sources with the copies as they are now.
  func verdicts(records: SourceRecords) -> Verdicts {
    guard let settings else { return [] }
    var judge = SourceJudge(settings: settings, records: records, host: host, now: WallClock.now())
    let verdicts = zip(sources, outcomes).map { ($0, judge.verdict(on: $0, $1)) }
    return refusingKeyTypeConflicts(in: verdicts, chains: settings.values(of: .certPath))
  }

  /// For a command that installs no source.
  ///
  /// - Parameter adds: false if this process may be unable to read what following can.
  func publishRefusals(adds: Bool) throws(CommandError) {
    let found = verdicts(records: try SourceRecords(on: host)).compactMap(\.verdict.refusal)
    host.publishIfPossible(host.refusals.updated(to: found, adds: adds))
  }

  /// - Parameter chains: the paths of all chains that the service reads.
  private func refusingKeyTypeConflicts(in verdicts: Verdicts, chains: [String]) -> Verdicts {
    var newTypes: [String: String] = [:]
    for (source, verdict) in verdicts where chains.contains(source.copies[0]) {
      newTypes[source.copies[0]] =
        verdict.acceptedContent.flatMap { CertificateFacts.ofLeaf(in: $0[0]) }?.keyType
    }
    if newTypes.isEmpty { return verdicts }
    let types = chains.compactMap { newTypes[$0] ?? host.keyType(ofChainAt: $0) }
    if Set(types).count == types.count { return verdicts }
    // The live pairs fit together, and so do renewals that keep their type.
    return verdicts.map { source, verdict in
      guard let type = newTypes[source.copies[0]], type != host.keyType(ofChainAt: source.copies[0])
      else { return (source, verdict) }
      return (source, .refused(SourceRefusal(sameKeyType: source)))
    }
  }
}

extension Host {
  /// Removes the refusals that no longer hold, as far as possible.
  func endRefusals(of invocation: @autoclosure () -> Invocation?) {
    guard !refusals.lines.isEmpty, let invocation = invocation() else { return }
    try? SourceSurvey(of: invocation, on: self).publishRefusals(adds: false)
  }
}
