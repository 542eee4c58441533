import COpenSSL

/// Owns one reference to an `X509`.
///
/// `@unchecked` is safe because only OpenSSL's cache inside a shared certificate changes, and
/// OpenSSL locks that cache. The reference count is atomic.
@safe
final class Certificate: @unchecked Sendable {
  /// Valid as long as this object, which makes every use of it in this file safe.
  let pointer: OpaquePointer

  init(owning pointer: OpaquePointer) {
    unsafe self.pointer = pointer
  }

  /// Retains a valid certificate; nil for null.
  convenience init?(retaining pointer: OpaquePointer?) {
    guard let pointer = unsafe pointer, unsafe X509_up_ref(pointer) == 1 else { return nil }
    unsafe self.init(owning: pointer)
  }

  convenience init?(der: [UInt8]) {
    // OpenSSL reads only within the buffer, and keeps no pointer into it.
    let parsed = unsafe der.withUnsafeBufferPointer { bytes in
      var start = bytes.baseAddress
      return unsafe d2i_X509(nil, &start, bytes.count)
    }
    guard let parsed = unsafe parsed else { return nil }
    unsafe self.init(owning: parsed)
  }

  deinit {
    unsafe X509_free(pointer)
  }

  /// Retains the certificates of a valid `STACK_OF(X509)`; none for null.
  static func all(in stack: OpaquePointer?) -> [Certificate] {
    unsafe elements(of: stack).compactMap { unsafe Certificate(retaining: $0) }
  }

  /// Empty if out of memory.
  var der: [UInt8] {
    var bytes: UnsafeMutablePointer<UInt8>?
    // OpenSSL allocates `count` bytes, which are copied and then freed.
    let count = unsafe i2d_X509(pointer, &bytes)
    defer { unsafe CRYPTO_free(bytes, #fileID, #line) }
    return unsafe Array(UnsafeBufferPointer(start: bytes, count: max(0, Int(count))))
  }

  var facts: CertificateFacts { unsafe CertificateFacts(pointer) }

  /// Owned by the certificate; nil if this OpenSSL does not know the key's type, as 3.0 does not
  /// know ML-DSA. OpenSSL's functions crash on a null key.
  var publicKey: OpaquePointer? { unsafe CertificateFacts.publicKey(of: pointer) }

  var isSelfSigned: Bool { unsafe X509_self_signed(pointer, 0) == 1 }

  /// - Parameter now: Unix time.
  func isValid(at now: Int64) -> Bool { facts.invalidity(at: now, path: "") == nil }

  /// Whether its key usage allows digital signatures. True without that extension.
  var maySign: Bool { unsafe X509_get_key_usage(pointer) & UInt32(KU_DIGITAL_SIGNATURE) != 0 }

  /// Whether its extended key usage allows `clientAuth`. True without that extension.
  var allowsClientAuth: Bool {
    unsafe X509_get_extended_key_usage(pointer) & UInt32(XKU_SSL_CLIENT | XKU_ANYEKU) != 0
  }

  /// Whether its basic constraints say `CA:TRUE`, and its key usage, if any, allows signing
  /// certificates. Old CAs without basic constraints do not count: `X509_check_ca` returns 3 to 5
  /// for them.
  var isAuthority: Bool { unsafe X509_check_ca(pointer) == 1 }

  /// Whether OpenSSL finds an extension malformed or repeated. OpenSSL then finds no issuer for the
  /// certificate.
  var hasInvalidExtension: Bool {
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    return unsafe X509_get_extension_flags(pointer) & UInt32(EXFLAG_INVALID) != 0
  }

  /// The DNS names and IP addresses among its alternative names. An IP address that is also listed
  /// as a DNS name is returned only as an address.
  var hostNames: [HostName] {
    let printed = unsafe CertificateFacts.alternativeNames(of: pointer)
    let names = printed.compactMap(HostName.init(printed:))
    return names.filter { name in !names.contains { $0.corrects(name) } }
  }

  /// The host names of `previous` that this certificate does not cover. Clients that use them would
  /// fail.
  func namesLost(since previous: Certificate) -> [HostName] {
    let names = hostNames
    return previous.hostNames.filter { old in !names.contains { $0.replaces(old) } }
  }

  func isSame(as other: Certificate) -> Bool { unsafe X509_cmp(pointer, other.pointer) == 0 }

  func hasSameKey(as other: Certificate) -> Bool {
    guard let key = unsafe publicKey, let otherKey = unsafe other.publicKey else { return false }
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    return unsafe EVP_PKEY_eq(key, otherKey) == 1
  }

  /// Whether this CA has signed `child`, judged by name and key. The child's authority key
  /// identifier is ignored. It may name the CA's certificate by serial number, and so would not
  /// match a reissued certificate with the same key.
  func hasSigned(_ child: Certificate) -> Bool {
    let subject = unsafe X509_get_subject_name(pointer)
    let issuer = unsafe X509_get_issuer_name(child.pointer)
    guard unsafe X509_NAME_cmp(subject, issuer) == 0, let key = unsafe publicKey else {
      return false
    }
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    return unsafe X509_verify(child.pointer, key) == 1
  }

  /// Whether this certificate has the name and the key of `root`, but another CA has signed it.
  func isCrossCertificate(of root: Certificate) -> Bool {
    guard root.isSelfSigned, !isSelfSigned, hasSameKey(as: root) else { return false }
    let subject = unsafe X509_get_subject_name(pointer)
    return unsafe X509_NAME_cmp(subject, X509_get_subject_name(root.pointer)) == 0
  }

  /// Whether a CRL distribution point is named relative to the issuer, which RFC 5280 §4.2.1.13
  /// advises against.
  ///
  /// An untrusted peer can abuse such points: OpenSSL copies the issuer's whole name for each
  /// point, before it looks for a trusted CA. A 16 KiB certificate with a thousand points takes
  /// seconds and 100 MB to verify.
  var hasRelativeDistributionPoint: Bool {
    // A new stack of DIST_POINT, which is freed here with its elements.
    let found = unsafe X509_get_ext_d2i(pointer, NID_crl_distribution_points, nil, nil)
    guard let points = OpaquePointer(found) else { return false }
    defer { unsafe CRL_DIST_POINTS_free(points) }
    // Type 1 is nameRelativeToCRLIssuer.
    return unsafe elements(of: points).contains {
      unsafe UnsafePointer<DIST_POINT>($0).pointee.distpoint?.pointee.type == 1
    }
  }
}

/// Owns a `STACK_OF(X509)`, and keeps its certificates alive.
@safe
final class CertificateStack {
  /// Valid as long as this object. The stack itself holds no references.
  let pointer: OpaquePointer
  private let certificates: [Certificate]

  /// Nil if out of memory.
  init?(_ certificates: [Certificate]) {
    guard let pointer = unsafe OPENSSL_sk_new_reserve(nil, Int32(certificates.count)) else {
      return nil
    }
    // A push into reserved space cannot fail.
    for one in certificates { unsafe OPENSSL_sk_push(pointer, UnsafeRawPointer(one.pointer)) }
    unsafe self.pointer = pointer
    self.certificates = certificates
  }

  deinit {
    unsafe OPENSSL_sk_free(pointer)
  }
}

/// The elements of a valid OpenSSL stack, which still owns them; none for null.
func elements(of stack: OpaquePointer?) -> [OpaquePointer] {
  // The indices are within the stack. For null, OpenSSL returns a count of -1.
  unsafe (0..<max(0, OPENSSL_sk_num(stack))).compactMap {
    unsafe OpaquePointer(OPENSSL_sk_value(stack, $0))
  }
}
