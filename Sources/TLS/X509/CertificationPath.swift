import COpenSSL

/// The path from a server's leaf towards a root, through the certificates of its file, as a client
/// would choose it (RFC 5280 §6). The file's other certificates are left out.
struct CertificationPath {
  /// The leaf, its issuer, and so on, for as long as the file has an issuer whose dates are valid.
  private(set) var certificates: [Certificate]
  /// The issuer of `top`, if the file has it only as a certificate that is expired or not valid yet.
  private(set) var invalidIssuer: Certificate?

  var top: Certificate { certificates[certificates.count - 1] }

  /// - Parameter now: Unix time.
  init(in chain: CertificateChain, at now: Int64) {
    certificates = [chain.leaf]
    while !top.isSelfSigned {
      let issuers = chain.issuers(of: top).filter { issuer in
        !certificates.contains(where: issuer.isSame)
      }
      guard let issuer = Self.best(of: issuers.filter { $0.isValid(at: now) }) else {
        invalidIssuer = Self.best(of: issuers)
        return
      }
      certificates.append(issuer)
    }
  }

  /// A path that OpenSSL has built, with the leaf first.
  init(verified certificates: [Certificate]) { self.certificates = certificates }

  /// Prefers a root to its cross-certificate, and then the certificate that expires last.
  private static func best(of issuers: [Certificate]) -> Certificate? {
    let roots = issuers.filter(\.isSelfSigned)
    return (roots.isEmpty ? issuers : roots).max { $0.facts.notAfter < $1.facts.notAfter }
  }

  /// Has OpenSSL verify the path for a TLS server, with `top` as the trust anchor. Dates are
  /// ignored: OpenSSL reports only its first error, so a leaf that is not valid yet would hide a
  /// permanent fault.
  ///
  /// - Parameter isStrict: also reject weak signatures, and enforce RFC 5280's rules for issuers,
  ///   as Python does since 3.13.
  /// - Returns: nil if the path is valid.
  func verificationError(isStrict: Bool = false) -> VerificationError? {
    if let invalid = certificates.first(where: \.hasInvalidExtension) {
      return VerificationError(code: X509_V_ERR_INVALID_EXTENSION, subject: invalid.facts.subject)
    }
    // OpenSSL checks `top` leniently, as the trust anchor. But if `top` is not a root, clients see
    // it as an intermediate, so it must be a CA.
    if certificates.count > 1, !top.isSelfSigned, !top.isAuthority {
      return VerificationError(code: X509_V_ERR_INVALID_CA, subject: top.facts.subject)
    }
    var flags = X509_V_FLAG_PARTIAL_CHAIN | X509_V_FLAG_NO_CHECK_TIME
    if isStrict { flags |= X509_V_FLAG_X509_STRICT }
    guard let store = try? CertificateStore(trusting: [top], flags: flags) else {
      return VerificationError(code: X509_V_ERR_OUT_OF_MEM)
    }
    do {
      let context = try StoreContext(store, leaf: certificates[0], untrusted: certificates)
      try context.requireServer(securityLevel: isStrict ? 1 : 0)
      _ = try context.verify(at: nil)
      return nil
    } catch {
      return error
    }
  }
}
