/// The roots that this host trusts: the system's, and those among the CAs of the Vault nodes. They
/// are the best evidence of what clients trust.
struct KnownRoots {
  /// Those of the nodes. Their intermediates do not count: clients that have only the root need them.
  let authorities: ServerAuthorities?
  /// Nil for OpenSSL's default file and directory.
  var system: [Certificate]?

  /// The system's alone: every client is likely to have those.
  var systemOnly: KnownRoots { KnownRoots(authorities: nil, system: system) }

  /// The path from the leaf to one of these roots; nil if there is none. It reads all of the
  /// system's CAs, so call it only when the result matters.
  ///
  /// - Parameter now: Unix time.
  func verify(_ chain: CertificateChain, at now: Int64) -> [Certificate]? {
    let roots = (authorities?.roots ?? []) + (system ?? [])
    let issuers = chain.certificates.filter { !$0.isSelfSigned && $0.isValid(at: now) }
    do {
      let store = try CertificateStore(trusting: roots, andSystem: system == nil, flags: 0)
      let context = try StoreContext(store, leaf: chain.leaf, untrusted: issuers)
      try context.requireServer()
      return try context.verify(at: max(now, chain.leaf.facts.notBefore))
    } catch {
      return nil
    }
  }

  /// Whether the chain leads to a root among the nodes' CAs. It tries one root at a time: of two
  /// namesakes, OpenSSL may try only the first.
  func nodesTrust(_ chain: CertificateChain, at now: Int64) -> Bool {
    (authorities?.roots ?? []).contains { root in
      KnownRoots(authorities: nil, system: [root]).verify(chain, at: now) != nil
    }
  }
}
