/// How a new chain relates to the live one: by its dates, its names and its CA.
package struct Succession: Sendable {
  private let new: CertificateChain
  private let live: CertificateChain
  private let roots: KnownRoots
  private let now: Int64

  /// - Parameter now: Unix time.
  init(of new: CertificateChain, after live: CertificateChain, roots: KnownRoots, now: Int64) {
    self.new = new
    self.live = live
    self.roots = roots
    self.now = now
  }

  /// For a chain without its key. Nil unless both files have a certificate.
  package init?(
    of chain: [UInt8], after live: [UInt8], knownRoots: ServerAuthorities?, at now: Int64
  ) {
    guard let new = CertificateChain(leafFirstIn: chain),
      let live = CertificateChain(leafFirstIn: live)
    else { return nil }
    self.init(of: new, after: live, roots: KnownRoots(authorities: knownRoots), now: now)
  }

  package var hasSameLeaf: Bool { new.leaf.isSame(as: live.leaf) }
  package var sharesName: Bool { !new.leaf.isUnrelated(to: live.leaf) }
  package var isOlder: Bool { new.leaf.facts.notBefore < live.leaf.facts.notBefore }
  package var isNewer: Bool { new.leaf.facts.notBefore > live.leaf.facts.notBefore }
  package var lostNames: [String] { new.leaf.namesLost(since: live.leaf).map(\.description) }
  /// Whether at most a sixth of the live leaf's life is left.
  package var isUrgent: Bool { now >= live.leaf.facts.lastSixthStart }

  /// The name of the CA at the top of the new path, unless the live path ends at that name too, or
  /// this host knows the root. Clients are unlikely to trust such a CA.
  package var unknownAuthority: String? {
    let name = CertificationPath(in: new, at: now).top.facts.issuer
    let livePath = CertificationPath(in: live, at: now)
    // An intermediate that has expired cuts the live path short.
    let liveTops = [livePath.top, livePath.invalidIssuer].compactMap(\.self)
    if liveTops.contains(where: { $0.facts.issuer == name }) { return nil }
    return roots.verify(new, at: now) == nil ? name : nil
  }
}
