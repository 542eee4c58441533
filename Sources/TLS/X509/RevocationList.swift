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

/// A certificate revocation list (CRL).
///
/// OpenSSL itself hashes the whole list in every handshake that uses it, before it knows whether
/// the client's certificate is genuine, and sorts the list in the first one. With a list of 20 MiB,
/// this takes many milliseconds of a worker's time. This type therefore verifies and sorts a list
/// once, when it is loaded. After that, checking the signature means comparing keys, and warning a
/// serial number is a binary search.
///
/// `@unchecked` is safe because the list does not change after `init`, except that OpenSSL sorts an
/// unverified one at its first use, under the list's lock. OpenSSL counts its references
/// atomically.
@safe
final class RevocationList: @unchecked Sendable {
  /// The maximum size in bytes of a list that no CA of the client CA file has signed. OpenSSL
  /// verifies such a list in each handshake. A longer one is not used, and the clients of its
  /// issuer are rejected.
  static let unverifiedBytesMax = 1 << 20
  /// The maximum number of lists in one file: OpenSSL sorts all its lists again for each one that
  /// is added.
  static let countMax = 1024

  /// Locked while lists are decoded, because the functions of a decoded list depend on a setting of
  /// the whole process at that moment.
  static let decoding = Mutex(())

  private let crl: CRL
  /// Valid as long as this object.
  var pointer: OpaquePointer { unsafe crl.pointer }
  /// Keeps the keys alive that `signers` point to.
  private let authorities: CertificateChain
  /// The keys that have signed the list.
  private let signers: [OpaquePointer]
  /// The issuer's name in RFC 2253 form.
  let issuer: String
  /// When the list was issued, in Unix time.
  let lastUpdate: Int64
  /// The list has more than `unverifiedBytesMax` bytes.
  let isLarge: Bool

  /// - Parameters:
  ///   - authorities: the CAs that may have signed the list.
  ///   - path: the file that contains the list.
  /// - Throws: `.unusable` for a delta list, which changes another list, and for an indirect one;
  ///   `.library` if out of memory.
  init(_ parsed: consuming CRL, _ authorities: CertificateChain, path: String) throws(TLSError) {
    self.authorities = authorities
    // The list and the authorities own all pointers below, which are valid as long as these exist.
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

  /// True if the list has entries of other issuers (RFC 5280 §5.2.5). OpenSSL does not support such
  /// lists.
  private static func isIndirect(_ list: OpaquePointer) -> Bool {
    // A new object, which this function frees, or nil if the list covers all certificates.
    let point = unsafe X509_CRL_get_ext_d2i(list, NID_issuing_distribution_point, nil, nil)
    let value = unsafe point?.assumingMemoryBound(to: ISSUING_DIST_POINT.self)
    defer { unsafe ISSUING_DIST_POINT_free(value) }
    return unsafe (value?.pointee.indirectCRL ?? 0) > 0
  }

  /// True if the list changes another one (RFC 5280 §5.2.4), or has an entry that only such a list
  /// may have. OpenSSL would treat it as a complete list.
  private static func isDelta(_ list: OpaquePointer) -> Bool {
    // The caller owns the list, which owns its entries.
    if unsafe X509_CRL_get_ext_by_NID(list, NID_delta_crl, -1) >= 0 { return true }
    return unsafe elements(of: X509_CRL_get_REVOKED(list)).contains { entry in
      unsafe copenssl_revocation_reason(entry) == CRL_REASON_REMOVE_FROM_CRL
    }
  }

  /// Whether the CRL has an entry for `certificate`. Only the issuer's name and the serial number
  /// count (RFC 5280 §5.3), because a CA with a new key also lists what its old key has signed.
  func contains(_ certificate: Certificate) -> Bool {
    // Both objects own their pointers. The CRL owns the entry that it finds.
    var entry: OpaquePointer?
    let issuer = unsafe X509_get_issuer_name(certificate.pointer)
    return unsafe X509_NAME_cmp(X509_CRL_get_issuer(pointer), issuer) == 0
      && X509_CRL_get0_by_cert(pointer, &entry, certificate.pointer) != 0
  }

  /// Of the lists that replace each other, only the newest one, in the order of the file. The
  /// others need no renewal.
  static func newest(of lists: [RevocationList]) -> [RevocationList] {
    var newest: [[String]: RevocationList] = [:]
    for list in lists {
      if let other = newest[list.series], list.age < other.age { continue }
      newest[list.series] = list
    }
    return lists.filter { newest[$0.series] === $0 }
  }

  /// Equal for lists that replace each other: one issuer has signed them with one key, for the same
  /// part of its certificates (RFC 5280 §5.2.5). An unknown key is known by its identifier.
  private var series: [String] {
    // Only the address of the key is used.
    let key = unsafe signers.first.map { "\(UInt(bitPattern: $0))" }
    return [
      issuer, key ?? field(NID_authority_key_identifier), field(NID_issuing_distribution_point),
    ]
  }

  /// Whether this is `other`, or a newer list from the same issuer, for the same part of its
  /// certificates. Their keys are in different objects if one was loaded before a reload.
  func replaces(_ other: RevocationList) -> Bool {
    // Both lists are valid as long as their objects exist.
    if unsafe X509_CRL_match(pointer, other.pointer) == 0 { return true }
    return issuer == other.issuer && age > other.age
      && [NID_authority_key_identifier, NID_issuing_distribution_point].allSatisfy {
        field($0) == other.field($0)
      }
  }

  /// Greater for a newer list: its date, then its number. The encoding of a number begins with its
  /// length, so the texts are in the order of the numbers.
  private var age: (Int64, String) { (lastUpdate, field(NID_crl_number)) }

  /// The encoded value of an extension in hexadecimal digits; empty if the list does not have it.
  private func field(_ type: Int32) -> String {
    // The list owns the extension, and is valid as long as this object exists.
    let index = unsafe X509_CRL_get_ext_by_NID(pointer, type, -1)
    if index < 0 { return "" }
    return unsafe CertificateFacts.hexadecimal(
      X509_EXTENSION_get_data(X509_CRL_get_ext(pointer, index)))
  }

  /// The validity of the list; nil if it never expires.
  ///
  /// - Parameter path: the file that contains the list.
  func expiring(path: String) -> Expiring? {
    // The list and its times are valid as long as this object exists.
    guard let end = unsafe X509_CRL_get0_nextUpdate(pointer) else { return nil }
    return unsafe .revocationList(
      path: path, issuer: issuer, lastUpdate: lastUpdate,
      nextUpdate: CertificateFacts.seconds(end))
  }

  /// A warning if the list is too long to be used, so that the clients of its issuer are rejected.
  func warning(path: String) -> TLSWarning? {
    unsafe isLarge && signers.isEmpty
      ? .revocationListUnverified(path: path, issuer: issuer) : nil
  }

  // MARK: - OpenSSL callbacks

  /// The functions that OpenSSL calls for an indexed list; nil if it had no memory left to create
  /// them.
  ///
  /// It is written here only. Afterwards OpenSSL only reads it, from any thread.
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
    // The caller has locked `decoding`. A list that another library decodes meanwhile has no object
    // of this type, so `isSigned` returns 0 for it.
    unsafe X509_CRL_set_default_method(method)
    defer { X509_CRL_set_default_method(nil) }
    guard let copy = unsafe d2i_X509_CRL(nil, &start, Int(count)) else { return nil }
    // The stack is sorted in the order that `find` expects (X509_REVOKED_cmp). It is nil if the
    // list is empty.
    if let revoked = unsafe X509_CRL_get_REVOKED(copy) { unsafe OPENSSL_sk_sort(revoked) }
    return unsafe CRL(owning: copy)
  }

  /// Returns 1 if `key` has signed the list. The signature was verified when the list was loaded.
  private static let isSigned: @convention(c) (OpaquePointer?, OpaquePointer?) -> Int32 = {
    list, key in
    guard let data = unsafe X509_CRL_get_meth_data(list) else { return 0 }
    // `init` stored the pointer, and the code that verifies with the list keeps its object alive.
    let this = unsafe Unmanaged<RevocationList>.fromOpaque(data).takeUnretainedValue()
    return unsafe this.signers.contains { unsafe EVP_PKEY_eq($0, key) == 1 } ? 1 : 0
  }

  /// Finds a serial number by binary search. Returns 1 and sets `entry` if it is on the list;
  /// otherwise returns 0.
  ///
  /// Every entry is a revocation by the list's own issuer: `init` rejects all other lists.
  private static let find:
    @convention(c) (
      OpaquePointer?, UnsafeMutablePointer<OpaquePointer?>?, copenssl_asn1_string?, OpaquePointer?
    ) -> Int32 = { list, entry, serial, _ in
      // `indexed` has sorted the entries; afterwards they are only read.
      guard let revoked = unsafe X509_CRL_get_REVOKED(list) else { return 0 }
      var (low, high) = (Int32(0), unsafe OPENSSL_sk_num(revoked))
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
