import Sys
import TLS

/// What a start does with one source, and what the diagnosis says of it.
///
/// Another program may come to use the source's path, and nobody watches a start. So only a renewal is
/// installed.
enum SourceVerdict: Equatable {
  /// Why an earlier command's choice stands against the source, if that is worth a warning.
  enum Doubt: Equatable {
    /// The source has a later certificate than the live one.
    case newer
    /// An earlier pair has returned to the source.
    case putBack
  }

  case unavailable(SourceFailure)
  case live
  case ignored(Doubt?)
  case renewal(PairBytes)
  /// - Parameter isMeantAsRenewal: the leaf has changed, shares a name with the live one, and is not
  ///   older.
  case refused(cause: String, isMeantAsRenewal: Bool)

  /// All that a verdict depends on.
  struct Facts {
    let source: PairSource
    let reading: SourceReader.Reading
    /// Nil where a file is missing.
    let liveChain: [UInt8]?
    let liveKey: [UInt8]?

    var live: PairBytes? {
      guard let liveChain, let liveKey else { return nil }
      return PairBytes(chain: liveChain, key: liveKey)
    }
  }

  /// One for each of `sources`.
  ///
  /// - Parameters:
  ///   - otherChains: those of the service's pairs that have no source.
  ///   - now: Unix time.
  static func all(
    of sources: [Facts], otherChains: [[UInt8]], records: SourceRecords, tls: TLSConfiguration,
    now: Int64
  ) -> [SourceVerdict] {
    let verdicts = sources.map { SourceVerdict($0, records: records, tls: tls, now: now) }
    guard verdicts.contains(where: { $0.renewal != nil }) else { return verdicts }

    func keyType(_ chain: [UInt8]?) -> String? { chain.flatMap(CertificateFacts.ofLeaf)?.keyType }
    let nextChains = zip(verdicts, sources).map { $0.renewal?.chain ?? $1.liveChain }
    let types = (nextChains + otherChains).compactMap(keyType)
    if Set(types).count == types.count { return verdicts }
    // The live pairs fit together, and so do renewals that keep their type.
    return zip(verdicts, sources).map { verdict, facts in
      guard let pair = verdict.renewal, let type = keyType(pair.chain),
        type != keyType(facts.liveChain)
      else { return verdict }
      let cause = "the service would have two pairs with one type of key, and could not start"
      let isMeant = succession(of: pair, facts, tls: tls, now: now)?.isMeantAsRenewal
      return .refused(cause: cause, isMeantAsRenewal: isMeant ?? false)
    }
  }

  var renewal: PairBytes? { if case .renewal(let pair) = self { pair } else { nil } }

  private init(_ facts: Facts, records: SourceRecords, tls: TLSConfiguration, now: Int64) {
    switch facts.reading {
    case .failure(let failure): self = .unavailable(failure)
    case .success(let pair) where pair == facts.live: self = .live
    case .success(let pair) where records.lists(pair, for: facts.source.slot):
      let isNewer = Self.succession(of: pair, facts, tls: tls, now: now)?.isNewer == true
      let isPutBack = pair.checksums != records.latest(for: facts.source.slot)
      self = .ignored(isNewer ? .newer : isPutBack ? .putBack : nil)
    case .success(let pair): self.init(changed: pair, facts, records: records, tls: tls, now: now)
    }
  }

  private init(
    changed pair: PairBytes, _ facts: Facts, records: SourceRecords, tls: TLSConfiguration,
    now: Int64
  ) {
    let check = ReplacementCheck(
      chain: NamedBytes(name: facts.source.chain, bytes: pair.chain),
      key: NamedBytes(name: facts.source.key, bytes: pair.key), replacing: facts.liveChain,
      policy: tls.policy, knownRoots: tls.knownRoots, at: now)
    let succession = check.succession ?? Self.succession(of: pair, facts, tls: tls, now: now)
    // If the live pair came from this source, an older pair there is the operator's undo.
    let mayBeOlder = facts.live?.checksums == records.copied[facts.source.slot]
    let cause: String? =
      switch check.action {
      case .install: succession.flatMap { Self.objection(to: $0, mayBeOlder: mayBeOlder) }
      case .skip: "it shares no name with the live certificate"
      // A start would serve a certificate before it is valid.
      case .wait, .refuse: check.errors.joined(separator: "; ")
      }
    guard let cause else {
      self = .renewal(pair)
      return
    }
    self = .refused(cause: cause, isMeantAsRenewal: succession?.isMeantAsRenewal ?? false)
  }

  private static func objection(to succession: Succession, mayBeOlder: Bool) -> String? {
    if succession.isOlder, !mayBeOlder {
      return "it is older than the live certificate, which did not come from these files"
    }
    // Neither a dropped name nor a new CA may let the live certificate expire.
    if succession.isUrgent { return nil }
    let lost = succession.lostNames
    if !lost.isEmpty {
      return "it lacks names of the live certificate: \(sanitized(lost.joined(separator: ", ")))"
    }
    return succession.authorityObjection.map { "it is \($0)" }
  }

  private static func succession(
    of pair: PairBytes, _ facts: Facts, tls: TLSConfiguration, now: Int64
  ) -> Succession? {
    guard let live = facts.liveChain else { return nil }
    return Succession(of: pair.chain, after: live, knownRoots: tls.knownRoots, at: now)
  }
}

extension Succession {
  fileprivate var isMeantAsRenewal: Bool { !hasSameLeaf && sharesName && !isOlder }
}
