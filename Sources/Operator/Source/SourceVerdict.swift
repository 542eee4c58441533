import Configuration
import Sys
import TLS

/// What following does with one source, and what the diagnosis says of it.
enum SourceVerdict: Equatable {
  /// It is gone, or on a file system that is never read.
  case notRead(SourceFailure)
  case equalsCopy(Source.Content)
  /// A command has dealt with this content, and the copy was changed later.
  ///
  /// - Parameter isPutBack: the source has had other content in between.
  case ignored(isPutBack: Bool)
  case accepted(Source.Content)
  case refused(SourceRefusal)

  var acceptedContent: Source.Content? {
    if case .accepted(let content) = self { content } else { nil }
  }
  var refusal: SourceRefusal? { if case .refused(let refusal) = self { refusal } else { nil } }
}

/// Judges one source after the other, each beside the copies as the earlier ones leave them.
struct SourceJudge {
  let settings: Settings
  let records: SourceRecords
  let host: any Host
  /// Unix time.
  let now: Int64
  /// The nodes' CAs, if their source has been accepted.
  private(set) var pendingRoots: ServerAuthorities?

  mutating func verdict(on source: Source, _ outcome: SourceReader.Outcome) -> SourceVerdict {
    let reading: SourceReading
    do { reading = try outcome.get() } catch {
      switch error {
      case .gone, .fileSystem: return .notRead(error)
      case .unreadable: return .refused(SourceRefusal(source, unusable: "\(error)"))
      case .timedOut: return .refused(SourceRefusal(source, obstacle: "\(error)"))
      }
    }
    let content = reading.content
    let live = Result { () throws(CommandError) in try source.copies.map(host.read) }
    if (try? live.get()) == content { return .equalsCopy(content) }
    if records.lists(content, for: source.copies) {
      return .ignored(isPutBack: !records.isLatest(content, for: source.copies))
    }
    if let distrust = reading.distrust {
      return .refused(SourceRefusal(source, distrust: distrust))
    }

    let files = zip(source.paths, content).map(NamedBytes.init)
    do {
      // With invalid settings, what the next start requires is unknown.
      _ = try settings.tlsConfiguration()
      if let refusal = refusal(of: files, in: source, live: try live.get()) {
        return .refused(refusal)
      }
    } catch {
      return .refused(SourceRefusal(source, obstacle: "\(error)"))
    }
    if source.copied == .vaultAuthorities { pendingRoots = .pending(files[0]) }
    return .accepted(content)
  }

  /// - Parameter live: nil for a copy that is missing.
  private func refusal(of files: [NamedBytes], in source: Source, live: [[UInt8]?])
    -> SourceRefusal?
  {
    do throws(TLSError) {
      switch source.copied {
      case .consulToken: return SourceRefusal(changedToken: source)
      case .vaultAuthorities, .consulAuthorities, .clientAuthorities:
        // Only set-up removes a root, since it tries the nodes first.
        let lost = try AuthorityReplacement(
          files[0], replacing: live[0], verifiesClients: source.copied == .clientAuthorities,
          at: now
        ).lostSubjects
        return lost.isEmpty ? nil : SourceRefusal(source, lostAuthorities: lost)
      case .pair, .otherPair:
        var service = settings.requirements(ofPairAt: source.copies[0], resolve: host.resolvedPath)
        if let pendingRoots { service.knownRoots = pendingRoots }
        let replacement = try Replacement(
          chain: files[0], key: files[1], replacing: live[0], for: service)
        let isLiveFromSource = records.wasCopied(live.compactMap(\.self), to: source.copies)
        let decision = PairDecision(
          replacement, by: .following(isLiveFromSource: isLiveFromSource), at: now)
        if decision.action == .install { return nil }
        // Among several pairs, the command goes by the type of key, and would replace another.
        let keyType = CertificateFacts.ofLeaf(in: files[0].bytes)?.keyType
        let canForce =
          settings.values(of: .certPath).count == 1
          || keyType == host.keyType(ofChainAt: source.copies[0])
        return SourceRefusal(source, decision, canForce: canForce)
      }
    } catch {
      return SourceRefusal(source, unusable: error.withRemedy)
    }
  }
}
