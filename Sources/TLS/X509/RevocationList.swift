import COpenSSL
import Synchronization

/// Owns one reference to an `X509_CRL`.
@safe
final class CRL {
  /// Valid as long as this object.
  let pointer: OpaquePointer

  init(owning pointer: OpaquePointer) {
    unsafe self.pointer = pointer
  }

  deinit {
    unsafe X509_CRL_free(pointer)
  }
}

/// A certificate revocation list (CRL), indexed for lookups.
///
/// This type verifies and sorts a CRL once, when it is loaded. A handshake then only compares the
/// signer's key, and finds a serial number by binary search. OpenSSL alone would hash the whole CRL
/// in every handshake, even for a forged client certificate, and sort it in the first handshake.
/// With a CRL of 20 MiB, that takes many milliseconds of a worker's time.
///
/// A CRL takes about 8 times its file's size in memory, and 16 times during a reload.
///
/// `@unchecked` is safe because the CRL does not change after `init`, with one exception. If `init`
/// did not index the CRL, OpenSSL sorts it at its first use, under the CRL's lock. OpenSSL counts
/// its references atomically.
@safe
final class RevocationList: @unchecked Sendable {
  /// The maximum size in bytes of a CRL that no client CA has signed. Such a CRL cannot be verified
  /// when it is loaded, so OpenSSL verifies it in each handshake. Above this size, the clients of
  /// its issuer are rejected instead.
  static let unverifiedBytesMax = 1 << 20
  /// The maximum number of CRLs in one file: OpenSSL sorts all its CRLs again for each one that
  /// is added.
  static let countMax = 1024

  /// Locked while CRLs are decoded. OpenSSL gives each decoded CRL the process-wide default
  /// `X509_CRL_METHOD`, and `indexed` swaps that default temporarily.
  static let decoding = Mutex(())

  private let crl: CRL
  /// Valid as long as this object.
  var pointer: OpaquePointer { unsafe crl.pointer }
  /// Retains the CAs whose keys `signers` points to.
  private let authorities: CertificateChain
  private let signers: [OpaquePointer]
  /// The issuer's name in RFC 2253 form.
  let issuer: String
  /// When the CRL was issued, in Unix time.
  let lastUpdate: Int64
  /// The CRL has more than `unverifiedBytesMax` bytes.
  let isLarge: Bool

  /// - Parameter authorities: the CAs that may have signed the CRL.
  /// - Throws: `.unusable` for a delta CRL, which changes another CRL, and for an indirect one;
  ///   `.library` if out of memory.
  init(_ parsed: consuming CRL, _ authorities: CertificateChain, path: String) throws(TLSError) {
    self.authorities = authorities
    // The CRL and the authorities own all pointers below, which are valid as long as these exist.
    let list = unsafe parsed.pointer
    let name = unsafe X509_CRL_get_issuer(list)
    issuer = unsafe CertificateFacts.text(of: name)
    lastUpdate = unsafe CertificateFacts.seconds(X509_CRL_get0_lastUpdate(list))
    let sameName = authorities.certificates.filter { authority in
      unsafe X509_NAME_cmp(X509_get_subject_name(authority.pointer), name) == 0
    }
    let signers = unsafe sameName.compactMap { unsafe $0.publicKey }.filter { key in
      unsafe X509_CRL_verify(list, key) == 1
    }
    ERR_clear_error()
    unsafe self.signers = signers
    isLarge = unsafe i2d_X509_CRL(list, nil) > Self.unverifiedBytesMax
    let isDelta = unsafe Self.isDelta(list)
    if unsafe isDelta || Self.isIndirect(list) {
      let kind = isDelta ? "a delta" : "an indirect list"
      throw .unusable(
        path: path, reason: "the list of `\(issuer)` is \(kind); only complete lists are supported")
    }
    if unsafe signers.isEmpty, !isLarge {
      crl = parsed
      return
    }
    guard let indexed = Self.indexed(parsed) else { throw .fromErrorQueue() }
    crl = indexed
    // The pointer holds no reference. Only `isSigned` reads it, during a verification that keeps
    // this object alive.
    unsafe X509_CRL_set_meth_data(indexed.pointer, Unmanaged.passUnretained(self).toOpaque())
  }

  /// True if the CRL has entries of other issuers (RFC 5280 §5.2.5). OpenSSL does not support such
  /// CRLs.
  private static func isIndirect(_ list: OpaquePointer) -> Bool {
    // A new object, which this function frees, or nil if the CRL covers all certificates.
    let point = unsafe X509_CRL_get_ext_d2i(list, NID_issuing_distribution_point, nil, nil)
    let value = unsafe point?.assumingMemoryBound(to: ISSUING_DIST_POINT.self)
    defer { unsafe ISSUING_DIST_POINT_free(value) }
    return unsafe (value?.pointee.indirectCRL ?? 0) > 0
  }

  /// True for a delta CRL, which lists only the changes to another CRL (RFC 5280 §5.2.4). Also true
  /// if an entry has the reason removeFromCRL, which only a delta may use. OpenSSL would treat
  /// either as a complete CRL.
  private static func isDelta(_ list: OpaquePointer) -> Bool {
    // The caller owns the CRL, which owns its entries.
    if unsafe X509_CRL_get_ext_by_NID(list, NID_delta_crl, -1) >= 0 { return true }
    return unsafe elements(of: X509_CRL_get_REVOKED(list)).contains { entry in
      unsafe copenssl_revocation_reason(entry) == CRL_REASON_REMOVE_FROM_CRL
    }
  }

  /// Whether the CRL lists `certificate`, by issuer name and serial number (RFC 5280 §5.3). The
  /// issuer's key is not compared, because a CA with a new key also revokes what its old key
  /// signed.
  func contains(_ certificate: Certificate) -> Bool {
    // Both objects own their pointers. The CRL owns the entry that it finds.
    var entry: OpaquePointer?
    let issuer = unsafe X509_get_issuer_name(certificate.pointer)
    return unsafe X509_NAME_cmp(X509_CRL_get_issuer(pointer), issuer) == 0
      && X509_CRL_get0_by_cert(pointer, &entry, certificate.pointer) != 0
  }

  /// The CRLs that no newer CRL in `lists` replaces, in the order of the file. A replaced CRL needs
  /// no renewal.
  static func newest(of lists: [RevocationList]) -> [RevocationList] {
    var newest: [[String]: RevocationList] = [:]
    for list in lists {
      if let other = newest[list.series], list.recency < other.recency { continue }
      newest[list.series] = list
    }
    return lists.filter { newest[$0.series] === $0 }
  }

  /// Groups the CRLs that replace each other. Such CRLs have the same issuer, signing key and scope
  /// (the issuing distribution point, RFC 5280 §5.2.5). If no client CA has the signing key, the
  /// authority key identifier is used instead.
  private var series: [String] {
    // Only the address of the key is used.
    let key = unsafe signers.first.map { "\(UInt(bitPattern: $0))" }
    return [
      issuer, key ?? extensionValue(NID_authority_key_identifier),
      extensionValue(NID_issuing_distribution_point),
    ]
  }

  /// Whether this CRL is `other`, or a newer CRL with the same issuer, key identifier and scope.
  /// The two CRLs may come from different reloads. So this cannot compare `series`, which contains
  /// a key's memory address.
  func replaces(_ other: RevocationList) -> Bool {
    // Both CRLs are valid as long as their objects exist.
    if unsafe X509_CRL_match(pointer, other.pointer) == 0 { return true }
    return issuer == other.issuer && recency > other.recency
      && [NID_authority_key_identifier, NID_issuing_distribution_point].allSatisfy {
        extensionValue($0) == other.extensionValue($0)
      }
  }

  /// Greater for a newer CRL: its date, then its number. The numbers can be compared as text,
  /// because DER puts the length first.
  private var recency: (Int64, String) { (lastUpdate, extensionValue(NID_crl_number)) }

  /// The encoded value of an extension in hexadecimal digits; empty if the CRL does not have it.
  private func extensionValue(_ type: Int32) -> String {
    // The CRL owns the extension, and is valid as long as this object exists.
    let index = unsafe X509_CRL_get_ext_by_NID(pointer, type, -1)
    if index < 0 { return "" }
    return unsafe CertificateFacts.hexadecimal(
      X509_EXTENSION_get_data(X509_CRL_get_ext(pointer, index)))
  }

  /// Nil if the CRL has no nextUpdate.
  func expiring(path: String) -> Expiring? {
    // The CRL and its times are valid as long as this object exists.
    guard let end = unsafe X509_CRL_get0_nextUpdate(pointer) else { return nil }
    return unsafe .revocationList(
      path: path, issuer: issuer, lastUpdate: lastUpdate,
      nextUpdate: CertificateFacts.seconds(end))
  }

  /// A warning if this CRL locks out its issuer's clients: see `unverifiedBytesMax`.
  func warning(path: String) -> TLSWarning? {
    unsafe isLarge && signers.isEmpty
      ? .revocationListUnverified(path: path, issuer: issuer) : nil
  }

  // MARK: - OpenSSL callbacks

  /// The functions that OpenSSL calls for an indexed CRL; nil if out of memory.
  ///
  /// `nonisolated(unsafe)` is safe because OpenSSL only reads the method after this initialization.
  nonisolated(unsafe) private static let method: OpaquePointer? =
    unsafe X509_CRL_METHOD_new(nil, nil, find, isSigned)

  /// Returns a sorted copy of `list` that uses `method`, and releases `list`; nil if out of memory.
  /// OpenSSL has no API to set the method of one CRL, so the default is swapped while the copy is
  /// decoded. `RevocationListTests` checks what this assumes.
  private static func indexed(_ list: consuming CRL) -> CRL? {
    var bytes: UnsafeMutablePointer<UInt8>?
    // OpenSSL allocates the encoded bytes, and this function frees them. The copy has no pointer
    // into them.
    let count = unsafe i2d_X509_CRL(list.pointer, &bytes)
    _ = consume list
    defer { unsafe CRYPTO_free(bytes, #fileID, #line) }
    guard count > 0, let method = unsafe method else { return nil }
    var start = unsafe UnsafePointer(bytes)
    // The caller has locked `decoding`. Other libraries do not take that lock, so a CRL that they
    // decode meanwhile gets `method` too. Such a CRL has no `RevocationList`, so `isSigned` rejects
    // it.
    unsafe X509_CRL_set_default_method(method)
    defer { X509_CRL_set_default_method(nil) }
    guard let copy = unsafe d2i_X509_CRL(nil, &start, Int(count)) else { return nil }
    // The stack is sorted in the order that `find` expects (X509_REVOKED_cmp). It is nil if the
    // CRL is empty.
    if let revoked = unsafe X509_CRL_get_REVOKED(copy) { unsafe OPENSSL_sk_sort(revoked) }
    return unsafe CRL(owning: copy)
  }

  /// Returns 1 if `key` has signed the CRL. The signature was verified when the CRL was loaded.
  private static let isSigned: @convention(c) (OpaquePointer?, OpaquePointer?) -> Int32 = {
    list, key in
    guard let data = unsafe X509_CRL_get_meth_data(list) else { return 0 }
    // `init` stored the pointer, and the code that verifies with the CRL keeps its object alive.
    let this = unsafe Unmanaged<RevocationList>.fromOpaque(data).takeUnretainedValue()
    return unsafe this.signers.contains { unsafe EVP_PKEY_eq($0, key) == 1 } ? 1 : 0
  }

  /// Finds a serial number by binary search. Returns 1 and sets `entry` if it is revoked.
  ///
  /// An entry's issuer and reason need no check, because `init` rejects indirect and delta CRLs.
  private static let find:
    @convention(c) (
      OpaquePointer?, UnsafeMutablePointer<OpaquePointer?>?, copenssl_asn1_string?, OpaquePointer?
    ) -> Int32 = { list, entry, serial, _ in
      // `indexed` has sorted the entries; afterwards they are only read.
      guard let revoked = unsafe X509_CRL_get_REVOKED(list) else { return 0 }
      var low = Int32(0)
      var high = unsafe OPENSSL_sk_num(revoked)
      while low < high {
        let middle = low + (high - low) / 2
        let candidate = unsafe OpaquePointer(OPENSSL_sk_value(revoked, middle))
        let order = unsafe ASN1_STRING_cmp(X509_REVOKED_get0_serialNumber(candidate), serial)
        if order == 0 {
          unsafe entry?.pointee = candidate
          return 1
        }
        if order < 0 { low = middle + 1 } else { high = middle }
      }
      return 0
    }
}
