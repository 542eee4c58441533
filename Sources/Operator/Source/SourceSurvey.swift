import Configuration
import Sys
import TLS

/// Gathers the facts about the sources of the pairs that a service reads.
struct SourceSurvey {
  private let sources: [PairSource]
  private let readings: [SourceReader.Reading]
  private let tls: TLSConfiguration
  private let host: any Host

  /// Reads the sources, which can take 2 s. Nil if the service has none.
  init?(of invocation: Invocation, on host: any Host) throws(CommandError) {
    let recorded = PairSource.all(in: invocation.environment, host.layout)
    guard !recorded.isEmpty, let tls = try invocation.settings.tlsConfiguration() else {
      return nil
    }
    // An edit may have given the service other files.
    sources = recorded.filter { source in
      tls.credentials.contains { $0.certificate == source.slot.chain && $0.key == source.slot.key }
    }
    if sources.isEmpty { return nil }
    readings = host.read(sources)
    self.tls = tls
    self.host = host
  }

  /// Compares the sources with the live pairs as they are now.
  func verdicts(records: SourceRecords) throws(CommandError) -> [(PairSource, SourceVerdict)] {
    let facts = try zip(sources, readings).map { source, reading throws(CommandError) in
      SourceVerdict.Facts(
        source: source, reading: reading, liveChain: try host.read(source.slot.chain),
        liveKey: try host.read(source.slot.key))
    }
    let otherPaths = tls.credentials.map(\.certificate).filter { path in
      !sources.contains { $0.slot.chain == path }
    }
    let verdicts = SourceVerdict.all(
      of: facts, otherChains: otherPaths.compactMap { try? host.read($0) }, records: records,
      tls: tls, now: WallClock.now())
    return Array(zip(sources, verdicts))
  }
}
