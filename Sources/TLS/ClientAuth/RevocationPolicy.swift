import COpenSSL

/// This type alone decides whether a verified chain is revoked. Any CRL of the file can revoke a
/// certificate, even an expired CRL. OpenSSL only checks that a usable CRL exists (see
/// `verifyCallback`).
///
/// OpenSSL's own revocation check would miss revoked certificates:
///
/// - It consults one CRL per certificate, but with Vault's performance replication, each cluster
///   has its own CRL for the same CA.
/// - It prefers an old valid CRL to a newer invalid CRL.
/// - It stops at the first trusted CA, and so misses a revoked CA higher up.
struct RevocationPolicy: Sendable {
  let crls: [RevocationList]
  /// The client CAs that descend from a revoked CA. Their clients are accepted only if another
  /// path, without a revoked certificate, leads to a root (RFC 5280 §6.1). That path can exist
  /// because a CA may have a second, unrevoked certificate.
  private let tainted: [Certificate]
  /// The unrevoked roots and their unrevoked descendants; nil if `tainted` is empty.
  private let unrevoked: CertificateStore?

  init(_ crls: [RevocationList], authorities: [Certificate]) throws(TLSError) {
    self.crls = crls
    let revoked = authorities.filter { one in crls.contains { $0.contains(one) } }
    let others = authorities.filter { one in !revoked.contains { $0 === one } }
    tainted = Self.descendants(of: revoked, among: others)
    if tainted.isEmpty {
      unrevoked = nil
      return
    }
    // Store only CAs that lead to a root. OpenSSL picks the first issuer that fits and does not
    // backtrack, so a CA without such a path could get a good client rejected.
    let roots = others.filter { $0.hasSigned($0) }
    // When a CA's old key signs its new key, the resulting certificate has equal subject and
    // issuer. If it has no key identifiers, OpenSSL can mistake it for a root. The flag prevents
    // that, by making OpenSSL check that a root has signed itself.
    unrevoked = try CertificateStore(
      trusting: roots + Self.descendants(of: roots, among: others),
      flags: X509_V_FLAG_CHECK_SS_SIGNATURE)
  }

  /// - Parameters:
  ///   - chain: from the leaf to a client CA, which may be the leaf itself.
  ///   - now: Unix time.
  func isRevoked(_ chain: [Certificate], at now: Int64) -> Bool {
    if chain.contains(where: { one in crls.contains { $0.contains(one) } }) { return true }
    guard let unrevoked, let leaf = chain.first, let anchor = chain.last,
      tainted.contains(where: anchor.isSame)
    else { return false }
    return (try? StoreContext(unrevoked, leaf: leaf, untrusted: chain).verify(at: now)) == nil
  }

  /// The `candidates` that `ancestors` have signed, directly or through other candidates; nearest
  /// first.
  private static func descendants(
    of ancestors: [Certificate], among candidates: [Certificate]
  ) -> [Certificate] {
    var found = ancestors
    var next = 0
    while next < found.count {
      let issuer = found[next]
      found += candidates.filter { one in issuer.hasSigned(one) && !found.contains { $0 === one } }
      next += 1
    }
    return Array(found.dropFirst(ancestors.count))
  }

  /// The errors of X509_verify_cert(3) that concern a CRL.
  private static let crlErrors: Set<Int32> = [
    X509_V_ERR_UNABLE_TO_GET_CRL, X509_V_ERR_UNABLE_TO_DECRYPT_CRL_SIGNATURE,
    X509_V_ERR_CRL_SIGNATURE_FAILURE, X509_V_ERR_CRL_NOT_YET_VALID, X509_V_ERR_CRL_HAS_EXPIRED,
    X509_V_ERR_ERROR_IN_CRL_LAST_UPDATE_FIELD, X509_V_ERR_ERROR_IN_CRL_NEXT_UPDATE_FIELD,
    X509_V_ERR_CERT_REVOKED, X509_V_ERR_UNABLE_TO_GET_CRL_ISSUER, X509_V_ERR_KEYUSAGE_NO_CRL_SIGN,
    X509_V_ERR_UNHANDLED_CRITICAL_CRL_EXTENSION, X509_V_ERR_DIFFERENT_CRL_SCOPE,
    X509_V_ERR_CRL_PATH_VALIDATION_ERROR,
  ]

  /// Makes OpenSSL ignore these errors of its CRL check, so that `isRevoked` decides:
  ///
  /// - The certificate is on the CRL that OpenSSL picked.
  /// - The CRL is not valid yet. Its issuer's clock may be ahead.
  /// - Any CRL error about the trusted CA at the top of the chain. That CA's issuer, whose key
  ///   would verify the CRL, may be missing from the file.
  /// - An intermediate's issuer has no CRL at all.
  static let verifyCallback: X509_STORE_CTX_verify_cb = { isValid, context in
    // OpenSSL passes the verification in progress, which owns the chain and its certificates.
    let error = unsafe X509_STORE_CTX_get_error(context)
    guard isValid == 0, crlErrors.contains(error) else { return isValid }
    let depth = unsafe X509_STORE_CTX_get_error_depth(context)
    let isAnchor = unsafe depth == OPENSSL_sk_num(X509_STORE_CTX_get0_chain(context)) - 1
    var isIgnored =
      error == X509_V_ERR_CERT_REVOKED || error == X509_V_ERR_CRL_NOT_YET_VALID
      || depth > 0 && isAnchor
    if !isIgnored, depth > 0, error == X509_V_ERR_UNABLE_TO_GET_CRL,
      let certificate = unsafe X509_STORE_CTX_get_current_cert(context)
    {
      // A new stack of new references, or null; both are freed here.
      let crls = unsafe X509_STORE_CTX_get1_crls(context, X509_get_issuer_name(certificate))
      isIgnored = unsafe OPENSSL_sk_num(crls) <= 0
      unsafe OPENSSL_sk_pop_free(crls) { unsafe X509_CRL_free(OpaquePointer($0)) }
    }
    if !isIgnored { return 0 }
    unsafe X509_STORE_CTX_set_error(context, X509_V_OK)
    return 1
  }
}
