import COpenSSL
import Glibc
import Sys

/// The facts about a certificate that logs and metrics show.
package struct CertificateFacts: Hashable, Sendable {
  /// The subject's name in RFC 2253 form, in UTF-8 and escaped: `CN=vault.example.com,O=Example`.
  /// For an empty subject, the first alternative name.
  package let subject: String
  package let issuer: String
  /// The last common name of the subject, or else its first alternative name.
  package let commonName: String?
  /// The serial number in upper-case hexadecimal digits, as `openssl x509 -serial` prints it.
  package let serial: String
  /// The first second of validity, in Unix time.
  package let notBefore: Int64
  /// The last second of validity, in Unix time.
  package let notAfter: Int64
  /// `ECDSA P-256`, `RSA 2048`, or OpenSSL's name of the type.
  package let key: String

  /// Copies the facts from a valid certificate, which the caller continues to own.
  init(_ certificate: OpaquePointer) {
    // The certificate owns everything that is read below, and all of it is copied.
    let name = unsafe X509_get_subject_name(certificate)
    let distinguishedName = unsafe Self.text(of: name)
    var alternative: String? { unsafe Self.firstAlternativeName(of: certificate) }
    subject = distinguishedName.isEmpty ? alternative ?? "" : distinguishedName
    issuer = unsafe Self.text(of: X509_get_issuer_name(certificate))
    commonName = unsafe Self.commonName(of: name) ?? alternative
    serial = unsafe Self.hexadecimal(X509_get0_serialNumber(certificate))
    notBefore = unsafe Self.seconds(X509_get0_notBefore(certificate))
    notAfter = unsafe Self.seconds(X509_get0_notAfter(certificate))
    key = unsafe Self.publicKey(of: certificate).map { unsafe Self.keyName($0) } ?? "unknown"
  }

  /// The facts of the leaf in a chain file; nil if the file has no usable certificate.
  package static func ofLeaf(in bytes: [UInt8]) -> CertificateFacts? {
    CertificateChain(leafFirstIn: bytes)?.leaf.facts
  }

  /// Such as `ECDSA` or `RSA`. A server has at most one certificate per key type.
  package var keyType: String { String(key.prefix { $0 != " " }) }

  /// From this Unix time on, at most a sixth of its lifetime is left.
  var lastSixthStart: Int64 { notAfter - (notAfter - notBefore) / 6 }

  /// Why the certificate is not valid at `now`; nil if it is.
  func invalidity(at now: Int64, path: String) -> TLSWarning? {
    if now > notAfter { return .expired(path: path, subject: subject, notAfter: notAfter) }
    return now < notBefore ? .notYetValid(path: path, subject: subject, notBefore: notBefore) : nil
  }

  /// The key, which the certificate owns; nil if this OpenSSL does not know its type, as 3.0 does
  /// not know ML-DSA. OpenSSL's functions crash on a null key.
  static func publicKey(of certificate: OpaquePointer) -> OpaquePointer? {
    if let key = unsafe X509_get0_pubkey(certificate) { return unsafe key }
    ERR_clear_error()
    return nil
  }

  /// A name in RFC 2253 form; empty if the name has no parts.
  static func text(of name: OpaquePointer?) -> String {
    guard let name = unsafe name else { return "" }
    // The caller keeps the name alive.
    return unsafe printed { unsafe copenssl_print_name($0, name) >= 0 }
  }

  /// The subject alternative names of a valid certificate, as OpenSSL prints them: `DNS:name`.
  static func alternativeNames(of certificate: OpaquePointer) -> [String] {
    // The certificate owns the extension.
    let index = unsafe X509_get_ext_by_NID(certificate, NID_subject_alt_name, -1)
    guard let names = unsafe X509_get_ext(certificate, index) else { return [] }
    let list = unsafe printed { unsafe X509V3_EXT_print($0, names, 0, 0) == 1 }
    return list.utf8.split(separator: UInt8(ascii: ",")).map { name in
      String(decoding: name.drop { $0 == UInt8(ascii: " ") }, as: UTF8.self)
    }
  }

  /// The first printable alternative name, without a prefix such as `DNS:`. Unprintable names are
  /// skipped, because OpenSSL does not escape them.
  private static func firstAlternativeName(of certificate: OpaquePointer) -> String? {
    let names = unsafe alternativeNames(of: certificate)
    let printable = names.first { $0.utf8.allSatisfy { (0x20...0x7E).contains($0) } }
    return printable.map { String($0.drop { $0 != ":" }.dropFirst()) }
  }

  /// The text that `print` writes to a BIO; empty if `print` returns false. `print` must not keep
  /// the BIO.
  static func printed(by print: (OpaquePointer) -> Bool) -> String {
    guard let bio = unsafe BIO_new(BIO_s_mem()) else { return "" }
    // This function owns the BIO. Its memory is valid until the BIO is freed.
    defer { unsafe BIO_free(bio) }
    guard unsafe print(bio) else { return "" }
    var bytes: UnsafeMutablePointer<CChar>?
    let count = unsafe copenssl_memory(bio, &bytes)
    let text = unsafe UnsafeRawBufferPointer(start: bytes, count: count)
    return unsafe String(decoding: text, as: UTF8.self)
  }

  private static func commonName(of name: OpaquePointer?) -> String? {
    var last: Int32 = -1
    while true {
      let next = unsafe X509_NAME_get_index_by_NID(name, NID_commonName, last)
      if next < 0 { break }
      last = next
    }
    if last < 0 { return nil }
    // The name owns the entry and its string. This function owns the UTF-8 copy and frees it.
    let string = unsafe X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, last))
    var bytes: UnsafeMutablePointer<UInt8>?
    let count = unsafe ASN1_STRING_to_UTF8(&bytes, string)
    if count < 0 { return nil }
    defer { unsafe CRYPTO_free(bytes, #fileID, #line) }
    return unsafe String(
      decoding: UnsafeBufferPointer(start: bytes, count: Int(count)), as: UTF8.self)
  }

  /// The bytes of an ASN.1 integer or string in upper-case hexadecimal digits.
  static func hexadecimal(_ integer: copenssl_asn1_string?) -> String {
    // The value owns `length` bytes. An integer is big-endian, without leading zeros.
    let bytes = unsafe UnsafeBufferPointer(
      start: ASN1_STRING_get0_data(integer), count: Int(ASN1_STRING_length(integer)))
    return unsafe Sys.hexadecimal(bytes).uppercased()
  }

  /// Converts a time to Unix time; 0 if it is malformed.
  static func seconds(_ time: copenssl_asn1_string?) -> Int64 {
    var parts = unsafe tm()
    // The result 1 means that the time is well formed and `parts` is set, in UTC.
    guard unsafe ASN1_TIME_to_tm(time, &parts) == 1 else { return 0 }
    return Int64(unsafe timegm(&parts))
  }

  private static func keyName(_ key: OpaquePointer) -> String {
    let type = unsafe EVP_PKEY_get_base_id(key)
    if type == EVP_PKEY_RSA { return "RSA \(unsafe EVP_PKEY_get_bits(key))" }
    if type != EVP_PKEY_EC {
      return unsafe OBJ_nid2sn(type).map { unsafe String(cString: $0) } ?? "unknown"
    }
    var name = [CChar](repeating: 0, count: 64)
    var count = 0
    // OpenSSL writes at most 64 bytes, and sets `count` to their number without the terminating
    // null.
    guard unsafe EVP_PKEY_get_group_name(key, &name, name.count, &count) == 1 else {
      return "ECDSA"
    }
    let group = String(
      decoding: name.prefix(count).map(UInt8.init(truncatingIfNeeded:)), as: UTF8.self)
    let common = ["prime256v1": "P-256", "secp384r1": "P-384", "secp521r1": "P-521"]
    return "ECDSA \(common[group] ?? group)"
  }
}
