import COpenSSL

/// The leaf of a server's verified chain, and the CA whose expiry would first break that chain. The
/// CA is reported separately. If only the earliest expiry were reported, a leaf that is renewed
/// every day would expire first, and so hide that its CA expires soon.
///
/// A probed node's chain is verified on each new connection, so about once a minute.
package struct ChainExpiry: Equatable, Sendable {
  /// How many times `init` may verify the server again, to see whether the chain survives a CA's
  /// expiry. Each verification delays the handshake.
  private static let successorsMax = 4

  package let leaf: CertificateFacts
  /// The first CA whose expiry leaves no valid chain; nil if the leaf is its own trust anchor.
  package let authority: CertificateFacts?

  /// Finds the chain's first CA to expire, and verifies the server again as of one second after
  /// that expiry. If that succeeds, the CA is not needed, and the search continues in the new
  /// chain. Because OpenSSL builds each chain, this code needs no rules for reissued CAs, retired
  /// roots or cross-certificates.
  ///
  /// - Parameter verification: a valid `X509_STORE_CTX` that has succeeded. Neither it nor
  ///   OpenSSL's error queue is changed.
  init?(of verification: OpaquePointer?) {
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    // The caller's context is valid throughout, and owns its chain.
    let chain = unsafe Certificate.all(in: X509_STORE_CTX_get0_chain(verification))
    guard let leaf = chain.first else { return nil }
    var authority = Self.firstAuthorityToExpire(in: chain)
    for _ in 0..<Self.successorsMax {
      guard let end = authority?.notAfter,
        let laterChain = unsafe Self.verifyAgain(verification, at: end + 1)
      else { break }
      authority = Self.firstAuthorityToExpire(in: laterChain)
    }
    self.leaf = leaf.facts
    self.authority = authority
  }

  private static func firstAuthorityToExpire(in chain: [Certificate]) -> CertificateFacts? {
    chain.dropFirst().map(\.facts).min { $0.notAfter < $1.notAfter }
  }

  /// Repeats the `original` verification as of a Unix time, ignoring the leaf's expiry. Returns the
  /// verified chain, or nil if the verification fails.
  private static func verifyAgain(_ original: OpaquePointer?, at time: Int64) -> [Certificate]? {
    // This function owns the new context. It only borrows from the original, which outlives it.
    guard let context = unsafe X509_STORE_CTX_new() else { return nil }
    defer { unsafe X509_STORE_CTX_free(context) }
    let store = unsafe X509_STORE_CTX_get0_store(original)
    let leaf = unsafe X509_STORE_CTX_get0_cert(original)
    let sent = unsafe X509_STORE_CTX_get0_untrusted(original)
    guard unsafe X509_STORE_CTX_init(context, store, leaf, sent) == 1 else { return nil }

    let parameters = unsafe X509_STORE_CTX_get0_param(context)
    guard unsafe X509_VERIFY_PARAM_set1(parameters, X509_STORE_CTX_get0_param(original)) == 1 else {
      return nil
    }
    unsafe X509_VERIFY_PARAM_set_time(parameters, Int(time))
    unsafe X509_STORE_CTX_set_verify_cb(context, ignoreLeafExpiry)
    guard unsafe X509_verify_cert(context) == 1 else { return nil }
    return unsafe Certificate.all(in: X509_STORE_CTX_get0_chain(context))
  }

  private static let ignoreLeafExpiry: X509_STORE_CTX_verify_cb = { isValid, context in
    // OpenSSL passes the verification in progress.
    let hasExpired = unsafe X509_STORE_CTX_get_error(context) == X509_V_ERR_CERT_HAS_EXPIRED
    let isLeaf = unsafe X509_STORE_CTX_get_error_depth(context) == 0
    return hasExpired && isLeaf ? 1 : isValid
  }
}
