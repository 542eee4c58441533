import COpenSSL

/// The client CAs that descend from a revoked one. Immutable.
///
/// A client's chain ends at its first CA of the file, and does not show that one above it is
/// revoked. But that one may have another certificate, which is not. So the clients of these CAs
/// need a whole path to a root, without any revoked certificate (RFC 5280 §6.1).
///
/// `@unchecked` is right because nothing is added to the store after `init`, and OpenSSL locks what
/// it caches there.
@safe
final class SuspectAuthorities: @unchecked Sendable {
  private let authorities: CertificateChain
  /// Indices of `authorities`.
  private let suspects: [Int]
  /// The roots and what descends from them, without revoked CAs. Owned by this object.
  private let store: OpaquePointer

  /// Nil if no CA descends from a revoked one.
  ///
  /// - Throws: `.library` if OpenSSL has no memory left.
  init?(among authorities: CertificateChain, lists: [RevocationList]) throws(TLSError) {
    // `authorities` owns all certificates.
    let all = unsafe authorities.pointers
    let (indices, isRevoked) = unsafe (
      all.indices, all.map { one in lists.contains { unsafe $0.revokes(one) } }
    )
    let sound = indices.filter { !isRevoked[$0] }
    suspects = Self.descendants(of: indices.filter { isRevoked[$0] }, among: sound, authorities)
    if suspects.isEmpty { return nil }
    self.authorities = authorities
    // OpenSSL takes the first issuer that fits, and tries no other. So none may be a dead end.
    let roots = sound.filter { unsafe Self.hasSigned(all[$0], all[$0]) }
    let rooted = roots + Self.descendants(of: roots, among: sound, authorities)
    guard let store = unsafe X509_STORE_new() else { throw .library(reason: "out of memory") }
    unsafe self.store = store
    // Without the flag, a CA's new key that its old one has certified can pass for a root.
    guard unsafe X509_STORE_set_flags(store, UInt(X509_V_FLAG_CHECK_SS_SIGNATURE)) == 1,
      rooted.allSatisfy({ unsafe X509_STORE_add_cert(store, all[$0]) == 1 })
    else { throw .library(reason: OpenSSLError.takeFirst()?.text ?? "refused a client CA") }
  }

  deinit {
    unsafe X509_STORE_free(store)
  }

  /// Those of `candidates` that descend from `ancestors`, the nearest first. All are indices.
  private static func descendants(
    of ancestors: [Int], among candidates: [Int], _ authorities: CertificateChain
  ) -> [Int] {
    // `authorities` owns all certificates.
    let all = unsafe authorities.pointers
    var (found, others) = (ancestors, Set(candidates).subtracting(ancestors))
    var next = 0
    while next < found.count {
      let children = others.filter { unsafe hasSigned(all[found[next]], all[$0]) }
      others.subtract(children)
      found += children.sorted()
      next += 1
    }
    return Array(found.dropFirst(ancestors.count))
  }

  /// By name and key alone: `child` may name the serial number of another certificate of its CA.
  private static func hasSigned(_ issuer: OpaquePointer, _ child: OpaquePointer) -> Bool {
    // The caller owns both certificates, which own their names and keys.
    guard unsafe X509_NAME_cmp(X509_get_subject_name(issuer), X509_get_issuer_name(child)) == 0
    else { return false }
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    guard let key = unsafe X509_get0_pubkey(issuer) else { return false }
    return unsafe X509_verify(child, key) == 1
  }

  /// Whether `certificate` must be refused, because it has no path but through a revoked CA.
  ///
  /// - Parameters:
  ///   - authority: the CA of the file at which its chain ends; it may be `certificate` itself.
  ///   - chain: a stack of the certificates between them, of which none is revoked; nil for none.
  ///   - now: in seconds since 1970-01-01T00:00:00Z.
  func bars(
    _ certificate: OpaquePointer, below authority: OpaquePointer, chain: OpaquePointer?,
    at now: Int64
  ) -> Bool {
    // This function owns the verification, which borrows the store and the caller's certificates.
    let all = unsafe authorities.pointers
    guard suspects.contains(where: { unsafe X509_cmp(all[$0], authority) == 0 }) else {
      return false
    }
    guard let verification = unsafe X509_STORE_CTX_new() else { return true }
    ERR_set_mark()
    defer {
      unsafe X509_STORE_CTX_free(verification)
      ERR_pop_to_mark()
    }
    guard unsafe X509_STORE_CTX_init(verification, store, certificate, chain) == 1 else {
      return true
    }
    unsafe X509_VERIFY_PARAM_set_time(X509_STORE_CTX_get0_param(verification), Int(now))
    return unsafe X509_verify_cert(verification) != 1
  }
}
