import COpenSSL
import Sys

/// The CAs whose client certificates are accepted, and the revocation lists, loaded and ready for
/// verification. Immutable.
///
/// `@unchecked` is right because nothing is added to the store after `init`, and OpenSSL locks what
/// it caches there.
@safe
final class ClientTrust: @unchecked Sendable {
  let verification: ClientVerification
  let authorities: CertificateChain
  private let lists: [RevocationList]
  private let suspects: SuspectAuthorities?
  // Owned by this object: created in `init`, and freed in `deinit` before the lists that it refers
  // to.
  private let store: OpaquePointer

  /// Prepares the verification of client certificates.
  ///
  /// - Throws: `.library` if OpenSSL refuses a CA or a list, or has no memory left.
  init(
    _ verification: ClientVerification, _ authorities: CertificateChain, _ lists: [RevocationList]
  ) throws(TLSError) {
    self.verification = verification
    self.authorities = authorities
    self.lists = lists
    suspects = try SuspectAuthorities(among: authorities, lists: lists)
    guard let store = unsafe X509_STORE_new() else { throw .library(reason: "out of memory") }
    unsafe self.store = store
    var flags = UInt(X509_V_FLAG_PARTIAL_CHAIN)
    if verification.revocationListsPath != nil {
      flags |= UInt(X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL)
    }
    // The store takes its own reference to each certificate and list.
    let isMade =
      unsafe authorities.pointers.allSatisfy { unsafe X509_STORE_add_cert(store, $0) == 1 }
      && lists.allSatisfy { unsafe X509_STORE_add_crl(store, $0.pointer) == 1 }
      && X509_STORE_set_flags(store, flags) == 1
    guard isMade else {
      throw .library(reason: OpenSSLError.takeFirst()?.text ?? "refused a client CA")
    }
    unsafe X509_STORE_set_verify_cb(store, excuse)
  }

  deinit {
    unsafe X509_STORE_free(store)
  }

  /// Verifies a client certificate at this moment.
  ///
  /// - Parameters:
  ///   - intermediates: a stack of the other certificates that the client sent; nil for none. Those
  ///     that its chain does not need are removed and freed: anybody can send them with another's
  ///     certificate, and parsed they take up to sixty times their size.
  ///   - securityLevel: OpenSSL's security level, which keys and signatures must reach.
  ///   - adapt: may change the verification before it begins.
  /// - Returns: OpenSSL's result: `X509_V_OK` or an error.
  func judge(
    _ certificate: OpaquePointer, intermediates: OpaquePointer?, securityLevel: Int32,
    adapt: (OpaquePointer) -> Void = { _ in }
  ) -> Int32 {
    if unsafe CertificateMessage.isCostly(certificate, and: intermediates) {
      return X509_V_ERR_INVALID_EXTENSION
    }
    guard let verification = unsafe X509_STORE_CTX_new() else { return X509_V_ERR_OUT_OF_MEM }
    ERR_set_mark()
    // This function owns the verification, which borrows the store, the certificate and the stack.
    defer {
      unsafe X509_STORE_CTX_free(verification)
      ERR_pop_to_mark()
    }
    guard unsafe X509_STORE_CTX_init(verification, store, certificate, intermediates) == 1,
      unsafe X509_STORE_CTX_set_default(verification, "ssl_client") == 1
    else { return X509_V_ERR_UNSPECIFIED }
    unsafe X509_STORE_CTX_set_depth(verification, Int32(clamping: self.verification.depth))
    unsafe X509_VERIFY_PARAM_set_auth_level(
      X509_STORE_CTX_get0_param(verification), securityLevel)
    unsafe adapt(verification)
    if unsafe X509_verify_cert(verification) == 1 {
      unsafe copenssl_forget_unused_certificates(verification)
      let isRevoked = unsafe revokes(X509_STORE_CTX_get0_chain(verification))
      return isRevoked ? X509_V_ERR_CERT_REVOKED : X509_V_OK
    }
    let error = unsafe X509_STORE_CTX_get_error(verification)
    return error == X509_V_OK ? X509_V_ERR_UNSPECIFIED : error
  }

  /// Whether any list revokes a certificate of `chain`, the client's own first, or a CA above it.
  ///
  /// OpenSSL looks into one list for each certificate. It prefers an old list that is valid to a
  /// newer one that is not, and knows nothing of several lists of one CA, as clusters of Vault with
  /// performance replication have them.
  private func revokes(_ chain: OpaquePointer?) -> Bool {
    // The caller's verification owns the chain.
    let all = unsafe (0..<max(0, OPENSSL_sk_num(chain))).compactMap { index in
      unsafe OpaquePointer(OPENSSL_sk_value(chain, index))
    }
    if unsafe all.contains(where: { unsafe isListed($0) }) { return true }
    guard let suspects, let own = unsafe all.first, let last = unsafe all.last else { return false }
    return unsafe suspects.bars(own, below: last, chain: chain, at: WallClock.now())
  }

  private func isListed(_ certificate: OpaquePointer) -> Bool {
    // The caller owns the certificate.
    lists.contains { unsafe $0.revokes(certificate) }
  }

  /// Identifies the sessions that may be resumed: a hash of the mode, the depth and the CAs. After
  /// a change of these, clients need a full handshake. Revocation lists are not part of it, because
  /// they are checked at every resumption.
  var sessionIdentity: [UInt8] {
    var text = Array("\(verification.mode.rawValue) \(verification.depth)".utf8)
    var digest = [UInt8](repeating: 0, count: 32)
    // SHA-256 writes 32 bytes. The certificates are valid as long as this object exists.
    unsafe authorities.pointers.forEach { authority in
      unsafe X509_digest(authority, EVP_sha256(), &digest, nil)
      text += digest
    }
    unsafe EVP_Digest(text, text.count, &digest, nil, EVP_sha256(), nil)
    return digest
  }

  /// Whether this object takes megabytes of memory.
  var hasLongList: Bool { lists.contains(where: \.isLong) }

  // MARK: - For the operator

  /// One line for `--check-config`.
  var description: String {
    let lists = verification.revocationListsPath.map { ", revocation lists in \($0)" } ?? ""
    return "\(verification.mode.rawValue), signed by \(verification.authoritiesPath)\(lists), "
      + "at most \(verification.depth) intermediates"
  }

  /// Warnings about the client CAs and the revocation lists at `now`, in seconds since
  /// 1970-01-01T00:00:00Z.
  func findings(at now: Int64) -> [TLSFinding] {
    let path = verification.revocationListsPath ?? ""
    return expiring.compactMap { $0.finding(at: now) } + lists.compactMap { $0.flaw(path: path) }
      + refusing(at: now)
  }

  /// One warning for each CA whose clients would all be refused. An expiry has its own warning.
  private func refusing(at now: Int64) -> [TLSFinding] {
    let facts = authorities.facts
    let issuers = Set(facts.filter { $0.subject != $0.issuer }.map(\.issuer))
    return facts.indices.compactMap { index in
      let (error, authority) = (unsafe trial(authorities.pointers[index], at: now), facts[index])
      switch error {
      case X509_V_ERR_CERT_HAS_EXPIRED, X509_V_ERR_CRL_HAS_EXPIRED: return nil
      // The CA is sound.
      case X509_V_ERR_CERT_SIGNATURE_FAILURE: return nil
      // A list can be for the distribution point that real certificates name.
      case X509_V_ERR_DIFFERENT_CRL_SCOPE: return nil
      // A CA that has issued another CA of the file may not issue client certificates at all.
      case X509_V_ERR_UNABLE_TO_GET_CRL where issuers.contains(authority.subject): return nil
      default:
        // OpenSSL's text is a constant.
        return .clientsRefused(
          path: verification.authoritiesPath, authority: authority.subject,
          serial: authority.serial,
          reason: unsafe String(cString: X509_verify_cert_error_string(Int(error))))
      }
    }
  }

  /// Verifies a made-up client certificate that names `authority` as its issuer.
  ///
  /// - Returns: `X509_V_ERR_CERT_SIGNATURE_FAILURE` if nothing but its signature is wrong.
  ///   Otherwise the error that all clients of this CA get.
  private func trial(_ authority: OpaquePointer, at now: Int64) -> Int32 {
    // This function owns the certificate, the key and the stack, and frees them. The stack has no
    // reference of its own to the CA, which is valid as long as this object exists.
    guard let signer = unsafe CertificateFacts.publicKey(of: authority) else {
      return X509_V_ERR_UNABLE_TO_DECODE_ISSUER_PUBLIC_KEY
    }
    let type = unsafe EVP_PKEY_get_base_id(signer)
    // Without a hash of its own, a signature has the number of its key's type.
    var algorithm = type
    let isFound = unsafe OBJ_find_sigid_by_algs(&algorithm, NID_sha256, type) == 1
    guard isFound || [EVP_PKEY_ED25519, EVP_PKEY_ED448].contains(type),
      let client = unsafe X509_new(), let alone = unsafe OPENSSL_sk_new_null()
    else { return X509_V_ERR_CERT_SIGNATURE_FAILURE }
    let key = unsafe EVP_PKEY_new_raw_public_key(
      EVP_PKEY_ED25519, nil, [UInt8](repeating: 1, count: 32), 32)
    defer {
      unsafe X509_free(client)
      unsafe OPENSSL_sk_free(alone)
      unsafe EVP_PKEY_free(key)
    }
    // OpenSSL has no function that sets the algorithm without a signature. Nothing else uses the
    // new certificate, so its fields may be changed.
    var outer: UnsafePointer<X509_ALGOR>?
    unsafe X509_get0_signature(nil, &outer, client)
    unsafe [outer, X509_get0_tbs_sigalg(client)].forEach { field in
      unsafe X509_ALGOR_set0(
        UnsafeMutablePointer(mutating: field), OBJ_nid2obj(algorithm), V_ASN1_UNDEF, nil)
    }
    unsafe X509_set_issuer_name(client, X509_get_subject_name(authority))
    unsafe X509_set_pubkey(client, key)
    unsafe ASN1_TIME_set(X509_getm_notBefore(client), Int(now))
    unsafe ASN1_TIME_set(X509_getm_notAfter(client), Int(now))
    unsafe OPENSSL_sk_push(alone, UnsafeRawPointer(authority))
    // No connection has a lower security level than 2.
    let error = unsafe judge(client, intermediates: nil, securityLevel: 2) { verification in
      unsafe X509_STORE_CTX_set0_trusted_stack(verification, alone)
      unsafe X509_VERIFY_PARAM_set_time(X509_STORE_CTX_get0_param(verification), Int(now))
    }
    let isBarred = unsafe suspects?.bars(authority, below: authority, chain: nil, at: now) ?? false
    return unsafe isBarred || isListed(authority) ? X509_V_ERR_CERT_REVOKED : error
  }

  /// The validity of the CAs and of the lists.
  var expiring: [Expiring] {
    let path = verification.revocationListsPath ?? ""
    return authorities.facts.map {
      .certificate(.clientAuthority, path: verification.authoritiesPath, $0)
    } + RevocationList.newest(of: lists).compactMap { $0.expiring(path: path) }
  }
}

/// The errors of X509_verify_cert(3) that are about a revocation list.
private let errorsOfLists: Set<Int32> = [
  X509_V_ERR_UNABLE_TO_GET_CRL, X509_V_ERR_UNABLE_TO_DECRYPT_CRL_SIGNATURE,
  X509_V_ERR_CRL_SIGNATURE_FAILURE, X509_V_ERR_CRL_NOT_YET_VALID, X509_V_ERR_CRL_HAS_EXPIRED,
  X509_V_ERR_ERROR_IN_CRL_LAST_UPDATE_FIELD, X509_V_ERR_ERROR_IN_CRL_NEXT_UPDATE_FIELD,
  X509_V_ERR_CERT_REVOKED, X509_V_ERR_UNABLE_TO_GET_CRL_ISSUER, X509_V_ERR_KEYUSAGE_NO_CRL_SIGN,
  X509_V_ERR_UNHANDLED_CRITICAL_CRL_EXTENSION, X509_V_ERR_DIFFERENT_CRL_SCOPE,
  X509_V_ERR_CRL_PATH_VALIDATION_ERROR,
]

/// Accepts some certificates although OpenSSL cannot use a revocation list for them. `revokes` then
/// looks into all lists.
///
/// - The last certificate of the chain is a CA of the client CA file. Its issuer may be missing, so
///   that OpenSSL cannot verify the issuer's list.
/// - An intermediate is accepted if there is no list at all with the name of its issuer.
/// - A list is used before its first day, because the clock of its issuer may be ahead.
private func excuse(_ isSound: Int32, _ verification: OpaquePointer?) -> Int32 {
  // OpenSSL passes the verification in progress, which owns the chain and its certificates.
  let error = unsafe X509_STORE_CTX_get_error(verification)
  guard isSound == 0, errorsOfLists.contains(error) else { return isSound }
  let depth = unsafe X509_STORE_CTX_get_error_depth(verification)
  let isLast = unsafe depth == OPENSSL_sk_num(X509_STORE_CTX_get0_chain(verification)) - 1
  var isExcused = error == X509_V_ERR_CRL_NOT_YET_VALID || depth > 0 && isLast
  if !isExcused, depth > 0, error == X509_V_ERR_UNABLE_TO_GET_CRL,
    let certificate = unsafe X509_STORE_CTX_get_current_cert(verification)
  {
    // A stack of new references, or nil. This function frees the stack and the references.
    let lists = unsafe X509_STORE_CTX_get1_crls(verification, X509_get_issuer_name(certificate))
    isExcused = unsafe OPENSSL_sk_num(lists) <= 0
    unsafe OPENSSL_sk_pop_free(lists) { unsafe X509_CRL_free(OpaquePointer($0)) }
  }
  if !isExcused { return 0 }
  unsafe X509_STORE_CTX_set_error(verification, X509_V_OK)
  return 1
}
