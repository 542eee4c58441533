/// What to do with a new chain where nobody is watching: in a reload, a renewal hook, or a script that
/// fetches it. A false refusal lets the live certificate expire, so only a worse one is refused.
package enum Renewal: Equatable, Sendable {
  case install
  /// It is acceptable from this Unix time on. Until then, the live one is the better one to serve.
  case wait(until: Int64)
  /// It shares no name with the live one, so it is for something else.
  case skip(CertificateVerdict.Rejection)
  case refuse(CertificateVerdict.Rejection)

  /// Far more than the clocks of a CA and of this host should differ by.
  static let waitSecondsMax: Int64 = 3600

  /// - Parameters:
  ///   - file: where the new chain is from, for messages.
  ///   - live: nil if there is none. Any certificate is better than that.
  ///   - now: Unix time.
  init(
    of new: CertificateChain, file: String, replacing live: CertificateChain?, roots: KnownRoots,
    now: Int64
  ) {
    self = .install
    guard let live else { return }
    // Even beside an expired leaf: once it was live, the real renewal would share no name with it.
    if new.leaf.isUnrelated(to: live.leaf) {
      let warning = TLSWarning.lostNames(path: file, names: live.leaf.hostNames.map(\.description))
      self = .skip(.init(cause: .otherNames, warning: warning))
      return
    }

    let liveVerdict = CertificateVerdict(live, file: file, replacing: nil, roots: roots, now: now)
    var tolerated = liveVerdict.rejections.map(\.cause)
    // No client accepts an expired leaf, so nothing is worse than keeping it.
    if tolerated.contains(.leafValidity) { return }
    // A new public root may be missing from this host's CAs, and time is running out.
    if now >= live.leaf.facts.lastSixthStart { tolerated.append(.lostSystemTrust) }
    func regression(at time: Int64) -> CertificateVerdict.Rejection? {
      let verdict = CertificateVerdict(new, file: file, replacing: live, roots: roots, now: time)
      return verdict.rejections.first { !tolerated.contains($0.cause) }
    }
    guard let rejection = regression(at: now) else { return }

    let starts = new.facts.map(\.notBefore).filter { $0 > now && $0 <= now + Self.waitSecondsMax }
    if let start = starts.max(), regression(at: start) == nil {
      self = .wait(until: start)
    } else {
      self = .refuse(rejection)
    }
  }
}

extension Certificate {
  func isUnrelated(to live: Certificate) -> Bool {
    let names = hostNames
    let liveNames = live.hostNames
    if names.isEmpty || liveNames.isEmpty { return false }
    return !liveNames.contains { old in
      names.contains { $0.replaces(old) || old.isWildcard(for: $0) }
    }
  }
}
