import COpenSSL
import Sys

/// The client CAs and CRLs, ready for verification. Immutable.
final class ClientTrust: Sendable {
  let verification: ClientVerification
  let authorities: CertificateChain
  private let revocation: RevocationPolicy
  private let store: CertificateStore
  private let skipped: [TLSWarning]
  private var crls: [RevocationList] { revocation.crls }

  init(
    _ verification: ClientVerification, _ authorities: CertificateChain, _ crls: [RevocationList],
    skipped: [TLSWarning]
  ) throws(TLSError) {
    self.verification = verification
    self.authorities = authorities
    self.skipped = skipped
    revocation = try RevocationPolicy(crls, authorities: authorities.certificates)
    let crlFlags =
      verification.revocationListsPath == nil
      ? 0 : X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL
    store = try CertificateStore(
      trusting: authorities.certificates, crls: crls, flags: X509_V_FLAG_PARTIAL_CHAIN | crlFlags)
  }

  /// Verifies a client certificate now, and returns its chain, leaf first.
  ///
  /// - Parameters:
  ///   - untrusted: the other certificates that the client sent.
  ///   - securityLevel: OpenSSL's security level, which keys and signatures must reach.
  func verify(
    _ leaf: Certificate, untrusted: [Certificate], securityLevel: Int32
  ) throws(VerificationError) -> [Certificate] {
    let context = try StoreContext(store, leaf: leaf, untrusted: untrusted)
    try context.requireClient(depth: verification.depth, securityLevel: securityLevel)
    let now = WallClock.now()
    let chain = try context.verify(at: now)
    if revocation.isRevoked(chain, at: now) {
      throw VerificationError(code: X509_V_ERR_CERT_REVOKED)
    }
    return chain
  }

  /// A hash of the verification mode, the depth limit and the client CAs, for
  /// `setSessionIDContext`. When it changes, old tickets stop resuming, and clients need a full
  /// handshake. The hash omits the CRLs, because they are checked at every resumption.
  var sessionIdentity: [UInt8] {
    var text = Array("\(verification.mode.rawValue) \(verification.depth)".utf8)
    for der in authorities.certificates.map(\.der) { text += sha256(der.span) }
    return sha256(text.span)
  }

  /// Whether a CRL exceeds 1 MiB, so that this object holds megabytes of memory.
  var hasLargeCRL: Bool { crls.contains(where: \.isLarge) }

  // MARK: - Diagnostics

  var description: String {
    let crls = verification.revocationListsPath.map { ", revocation lists in \($0)" } ?? ""
    return "\(verification.mode.rawValue), signed by \(verification.authoritiesPath)\(crls), "
      + "at most \(verification.depth) intermediates"
  }

  func warnings(at now: Int64) -> [TLSWarning] {
    let path = verification.revocationListsPath ?? ""
    return expiring.compactMap { $0.warning(at: now) } + crls.compactMap { $0.warning(path: path) }
      + unusableAuthorities(at: now) + skipped
  }

  /// One warning for each CA whose clients would all be rejected. An expired CA or CRL is left out,
  /// because `expiring` reports it.
  private func unusableAuthorities(at now: Int64) -> [TLSWarning] {
    let facts = authorities.facts
    let issuers = Set(facts.filter { $0.subject != $0.issuer }.map(\.issuer))
    return zip(authorities.certificates, facts).compactMap { certificate, authority in
      guard let error = trialError(of: certificate, at: now) else { return nil }
      switch error.code {
      case X509_V_ERR_CERT_HAS_EXPIRED, X509_V_ERR_CRL_HAS_EXPIRED: return nil
      // `trialError` verifies an unsigned certificate, so this error is expected.
      case X509_V_ERR_CERT_SIGNATURE_FAILURE: return nil
      // A CRL can be limited to one distribution point. Real client certificates may name that
      // point, but the dummy certificate of `trialError` names none.
      case X509_V_ERR_DIFFERENT_CRL_SCOPE: return nil
      // Do not warn if `authority` has issued another client CA. It might sign only CAs, and only
      // the issuer of a client's own certificate needs a CRL.
      case X509_V_ERR_UNABLE_TO_GET_CRL where issuers.contains(authority.subject): return nil
      default:
        return .clientsRejected(
          path: verification.authoritiesPath, authority: authority.subject,
          serial: authority.serial, reason: error.description)
      }
    }
  }

  /// Tests `authority` by verifying an unsigned dummy client certificate that names it as the
  /// issuer. Returns the error, which real clients might not get: see `unusableAuthorities`. Nil if
  /// there is no error, or no dummy can be made.
  private func trialError(of authority: Certificate, at now: Int64) -> VerificationError? {
    // The pointer is only compared with null.
    if unsafe authority.publicKey == nil {
      return VerificationError(code: X509_V_ERR_UNABLE_TO_DECODE_ISSUER_PUBLIC_KEY)
    }
    if revocation.isRevoked([authority], at: now) {
      return VerificationError(code: X509_V_ERR_CERT_REVOKED)
    }
    guard let leaf = Certificate(dummyIssuedBy: authority, at: now),
      let anchors = CertificateStack([authority])
    else { return nil }
    do {
      let context = try StoreContext(store, leaf: leaf, untrusted: [])
      // Use the lowest security level that `TLSPolicy` allows.
      try context.requireClient(depth: verification.depth, securityLevel: 2)
      context.trustOnly(anchors)
      _ = try context.verify(at: now)
      return nil
    } catch {
      return error
    }
  }

  var expiring: [Expiring] {
    let path = verification.revocationListsPath ?? ""
    return authorities.facts.map {
      .certificate(.clientAuthority, path: verification.authoritiesPath, $0)
    } + RevocationList.newest(of: crls).compactMap { $0.expiring(path: path) }
  }
}

extension Certificate {
  /// An unsigned certificate, valid at `now`; nil if there is no signature algorithm for the key
  /// of `issuer`, or no memory.
  fileprivate convenience init?(dummyIssuedBy issuer: Certificate, at now: Int64) {
    // `issuer` owns its key and name. The new certificate is not shared yet, so it may be changed.
    guard let signer = unsafe issuer.publicKey else { return nil }
    let type = unsafe EVP_PKEY_get_base_id(signer)
    // For a key type that signs without a separate hash, such as Ed25519, the signature algorithm
    // has the same NID as the key type.
    var algorithm = type
    let isFound = unsafe OBJ_find_sigid_by_algs(&algorithm, NID_sha256, type) == 1
    guard isFound || [EVP_PKEY_ED25519, EVP_PKEY_ED448].contains(type), let new = unsafe X509_new()
    else { return nil }
    unsafe self.init(owning: new)
    // OpenSSL has no function that sets the algorithm without signing.
    var outer: UnsafePointer<X509_ALGOR>?
    unsafe X509_get0_signature(nil, &outer, new)
    unsafe [outer, X509_get0_tbs_sigalg(new)].forEach { field in
      unsafe X509_ALGOR_set0(
        UnsafeMutablePointer(mutating: field), OBJ_nid2obj(algorithm), V_ASN1_UNDEF, nil)
    }
    let key = unsafe EVP_PKEY_new_raw_public_key(
      EVP_PKEY_ED25519, nil, [UInt8](repeating: 1, count: 32), 32)
    defer { unsafe EVP_PKEY_free(key) }
    unsafe X509_set_pubkey(new, key)
    unsafe X509_set_issuer_name(new, X509_get_subject_name(issuer.pointer))
    unsafe ASN1_TIME_set(X509_getm_notBefore(new), Int(now))
    unsafe ASN1_TIME_set(X509_getm_notAfter(new), Int(now))
  }
}
