import Configuration
import TLS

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
      case .unreadable: return .refused(SourceRefusal(source, .unreadable("\(error)")))
      case .timedOut: return .refused(SourceRefusal(source, .obstacle("\(error)")))
      }
    }
    let live = Result { () throws(CommandError) in try source.copies.map(host.read) }
    if let verdict = verdictWithoutChange(on: source, reading, live: (try? live.get()) ?? []) {
      return verdict
    }
    if reading.lacksKey { return .refused(SourceRefusal(source, .missingKey)) }
    if let distrust = reading.distrust {
      return .refused(SourceRefusal(source, .distrust(distrust)))
    }
    let verdict = verdictOnChange(of: source, reading, live: live)
    if source.copied == .vaultAuthorities, let content = verdict.acceptedContent {
      pendingRoots = .pending(NamedBytes(name: source.paths[0], bytes: content[0]))
    }
    return verdict
  }

  // MARK: Has it changed?

  /// Nil if the source has changed.
  ///
  /// - Parameter live: nil for a copy that is missing; empty if the copies cannot be read.
  private func verdictWithoutChange(on source: Source, _ reading: SourceReading, live: [[UInt8]?])
    -> SourceVerdict?
  {
    let content = reading.content
    if reading.lacksKey {
      let isKnown = live.first == content[0] || records.lists(chain: content[0], of: source)
      return isKnown ? .notRead(.gone) : nil
    }
    let copy = live.compactMap(\.self)
    if copy == content || copy == contentToCopy(of: source, reading) {
      return .equalsCopy(.init(source: content, copy: copy))
    }
    guard records.lists(content, for: source.copies) else { return nil }
    let isPair = Copied.pairs.contains(source.copied)
    // The later action wins. But if the copy is still what was copied, there is no later action.
    if !isPair, reading.distrust == nil, records.wasCopied(copy, to: source.copies) { return nil }
    if isPair, isHeldBack(source, reading, live: live) { return .ignored(.newer) }
    return .ignored(records.isLatest(content, for: source.copies) ? .unchanged : .putBack)
  }

  /// What set-up would copy; nil if the source must not be parsed, or cannot be.
  private func contentToCopy(of source: Source, _ reading: SourceReading) -> Source.Content? {
    guard reading.distrust == nil else { return nil }
    return try? zip(source.paths, reading.content).map(NamedBytes.init).map(source.copied.content)
  }

  /// A later beginning is not enough, since some CAs backdate a leaf. The end may be the same: a
  /// reissue often keeps it.
  private func isHeldBack(_ source: Source, _ reading: SourceReading, live: [[UInt8]?]) -> Bool {
    guard reading.distrust == nil, let liveChain = live.first ?? nil,
      let old = CertificateFacts.ofLeaf(in: liveChain),
      let new = CertificateFacts.ofLeaf(in: reading.content[0]),
      new.notBefore > old.notBefore, new.notAfter >= old.notAfter,
      commandReplacesCopy(of: source, with: reading.content[0])
    else { return false }
    return verdictOnChange(of: source, reading, live: .success(live)).acceptedContent != nil
  }

  // MARK: Is the change acceptable?

  private func verdictOnChange(
    of source: Source, _ reading: SourceReading, live result: Result<[[UInt8]?], CommandError>
  ) -> SourceVerdict {
    let live: [[UInt8]?]
    do {
      // With invalid settings, what the next start requires is unknown.
      _ = try settings.tlsConfiguration()
      live = try result.get()
    } catch {
      return .refused(SourceRefusal(source, .obstacle("\(error)")))
    }
    do throws(TLSError) {
      switch source.copied {
      case .consulToken: return .refused(SourceRefusal(source, .changedToken))
      case .vaultAuthorities, .consulAuthorities, .clientAuthorities:
        guard host.trustsAuthorities(from: reading.writers) else {
          return .refused(SourceRefusal(source, .otherWriters))
        }
        return try SourceVerdict(authoritiesIn: reading, of: source, live: live[0], at: now)
      case .pair, .otherPair: return try verdict(onPair: reading.content, of: source, live: live)
      }
    } catch {
      return .refused(SourceRefusal(source, .unusable(error.withRemedy)))
    }
  }

  private func verdict(onPair content: Source.Content, of source: Source, live: [[UInt8]?])
    throws(TLSError) -> SourceVerdict
  {
    var service = settings.requirements(ofPairAt: source.copies[0], resolve: host.resolvedPath)
    if let pendingRoots { service.knownRoots = pendingRoots }
    let files = zip(source.paths, content).map(NamedBytes.init)
    let replacement = try Replacement(
      chain: files[0], key: files[1], replacing: live[0], for: service)
    let isLiveFromSource = records.wasCopied(live.compactMap(\.self), to: source.copies)
    let decision = PairDecision(
      replacement, by: .following(isLiveFromSource: isLiveFromSource), at: now)
    if decision.action == .install { return .accepted(.init(source: content, copy: content)) }
    let canForce = commandReplacesCopy(of: source, with: content[0])
    return .refused(SourceRefusal(source, .init(decision, canForce: canForce)))
  }

  /// Among several pairs, the install command goes by the type of key, and might replace another.
  private func commandReplacesCopy(of source: Source, with chain: [UInt8]) -> Bool {
    settings.values(of: .certPath).count == 1
      || CertificateFacts.ofLeaf(in: chain)?.keyType == host.keyType(ofChainAt: source.copies[0])
  }
}
