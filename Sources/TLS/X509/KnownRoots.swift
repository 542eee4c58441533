/// The roots that this host trusts: the system's, and those among the CAs of the Vault nodes. They
/// are the best evidence of what clients trust.
struct KnownRoots {
  /// The nodes' CAs, if configured. `verify` trusts only the roots among them, because clients may
  /// lack the intermediates.
  let authorities: ServerAuthorities?
  /// The system's roots. Nil means OpenSSL's default file and directory.
  var system: [Certificate]?

  /// The system's roots without the nodes' CAs. Every client is likely to have these roots.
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

  /// Whether the chain leads to a root among the nodes' CAs. Each root is tried alone, because
  /// OpenSSL may try only the first of two roots with the same name.
  func nodesTrust(_ chain: CertificateChain, at now: Int64) -> Bool {
    (authorities?.roots ?? []).contains { root in
      KnownRoots(authorities: nil, system: [root]).verify(chain, at: now) != nil
    }
  }
}
