import COpenSSL

/// Owns an `X509_STORE`: the trust anchors and CRLs for verification.
///
/// `@unchecked` is safe because nothing is added after `init`, and OpenSSL locks what it caches.
@safe
final class CertificateStore: @unchecked Sendable {
  // Owned by this object: created in `init`, freed in `deinit`.
  fileprivate let pointer: OpaquePointer
  /// Keeps the CRLs alive, because OpenSSL calls back into them during a verification.
  private let crls: [RevocationList]

  /// - Parameters:
  ///   - andSystem: also trust the CAs in OpenSSL's default file and directory.
  ///   - flags: `X509_V_FLAG_…`.
  init(
    trusting anchors: [Certificate], andSystem: Bool = false, crls: [RevocationList] = [],
    flags: Int32
  ) throws(TLSError) {
    guard let store = unsafe X509_STORE_new() else { throw .fromErrorQueue() }
    unsafe pointer = store
    self.crls = crls
    // The store is valid until `deinit`, and takes its own reference to each certificate and CRL.
    // The callback handles only CRL errors, so it has no effect unless `flags` enables CRL checks.
    unsafe X509_STORE_set_verify_cb(store, RevocationPolicy.verifyCallback)
    guard anchors.allSatisfy({ unsafe X509_STORE_add_cert(store, $0.pointer) == 1 }),
      crls.allSatisfy({ unsafe X509_STORE_add_crl(store, $0.pointer) == 1 }),
      unsafe !andSystem || X509_STORE_set_default_paths(store) == 1,
      unsafe X509_STORE_set_flags(store, UInt(flags)) == 1
    else { throw .fromErrorQueue() }
  }

  deinit {
    unsafe X509_STORE_free(pointer)
  }

  /// Makes `context` verify its peers with this store, which must have no CRLs.
  func install(in context: OpaquePointer) throws(TLSError) {
    precondition(crls.isEmpty, "the context would outlive the CRLs")
    // The context takes its own references.
    if unsafe copenssl_set_store(context, pointer) != 1 { throw .fromErrorQueue() }
  }
}

struct VerificationError: Error, CustomStringConvertible {
  /// `X509_V_ERR_…`.
  let code: Int32
  /// The subject of the certificate at fault; nil if unknown.
  var subject: String?

  var description: String { verificationText(of: Int(code)) }
}

package func verificationText(of code: Int) -> String {
  // OpenSSL returns a constant, null-terminated string for every code.
  unsafe String(cString: X509_verify_cert_error_string(code))
}

/// Owns an `X509_STORE_CTX`, for one verification, and retains everything that it borrows.
@safe
final class StoreContext {
  /// Valid as long as this object, which makes every use of it below safe.
  let pointer: OpaquePointer
  private var borrowed: [AnyObject]

  init(
    _ store: CertificateStore, leaf: Certificate, untrusted: [Certificate]
  ) throws(VerificationError) {
    guard let stack = CertificateStack(untrusted), let context = unsafe X509_STORE_CTX_new() else {
      throw VerificationError(code: X509_V_ERR_OUT_OF_MEM)
    }
    unsafe pointer = context
    borrowed = [store, leaf, stack]
    guard unsafe X509_STORE_CTX_init(context, store.pointer, leaf.pointer, stack.pointer) == 1
    else { throw VerificationError(code: X509_V_ERR_UNSPECIFIED) }
  }

  deinit {
    unsafe X509_STORE_CTX_free(pointer)
  }

  /// Requires a certificate for TLS clients, with at most `depth` intermediates.
  func requireClient(depth: Int, securityLevel: Int32) throws(VerificationError) {
    guard unsafe X509_STORE_CTX_set_default(pointer, "ssl_client") == 1 else {
      throw VerificationError(code: X509_V_ERR_UNSPECIFIED)
    }
    unsafe X509_STORE_CTX_set_depth(pointer, Int32(clamping: depth))
    unsafe X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(pointer), securityLevel)
  }

  func requireServer(securityLevel: Int32 = 0) throws(VerificationError) {
    guard unsafe X509_STORE_CTX_set_default(pointer, "ssl_server") == 1 else {
      throw VerificationError(code: X509_V_ERR_UNSPECIFIED)
    }
    unsafe X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(pointer), securityLevel)
  }

  /// Replaces the store's trust anchors. Its CRLs still apply.
  func trustOnly(_ anchors: CertificateStack) {
    borrowed.append(anchors)
    unsafe X509_STORE_CTX_set0_trusted_stack(pointer, anchors.pointer)
  }

  /// Returns the verified chain, leaf first. Leaves OpenSSL's error queue as it was.
  ///
  /// - Parameter now: Unix time; pass nil if the store has `X509_V_FLAG_NO_CHECK_TIME`, because a
  ///   time would override that flag.
  func verify(at now: Int64?) throws(VerificationError) -> [Certificate] {
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    if let now { unsafe X509_VERIFY_PARAM_set_time(X509_STORE_CTX_get0_param(pointer), Int(now)) }
    if unsafe X509_verify_cert(pointer) == 1 {
      return unsafe Certificate.all(in: X509_STORE_CTX_get0_chain(pointer))
    }
    let code = unsafe X509_STORE_CTX_get_error(pointer)
    let culprit = unsafe Certificate(retaining: X509_STORE_CTX_get_current_cert(pointer))
    throw VerificationError(
      code: code == X509_V_OK ? X509_V_ERR_UNSPECIFIED : code, subject: culprit?.facts.subject)
  }
}
