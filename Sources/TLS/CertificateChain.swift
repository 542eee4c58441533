import COpenSSL
import Glibc

/// The certificates of one file, in its order; at least one.
///
/// `@unchecked` is right because nothing changes a certificate after it is parsed but OpenSSL's
/// cache in it, which OpenSSL locks. OpenSSL counts its references atomically.
@safe
final class CertificateChain: @unchecked Sendable {
  /// Valid as long as this object exists. Code that keeps a pointer for longer must take its own
  /// reference.
  let pointers: [OpaquePointer]

  /// Takes over one reference to each certificate.
  init(owning pointers: [OpaquePointer]) {
    precondition(unsafe !pointers.isEmpty, "a chain has at least one certificate")
    unsafe self.pointers = pointers
  }

  deinit {
    unsafe pointers.forEach { unsafe X509_free($0) }
  }

  /// The first certificate; in a server's file, its own one.
  var leaf: OpaquePointer { unsafe pointers[0] }

  /// The size in bytes of all subjects' names, as a handshake lists them.
  var namesBytes: Int {
    unsafe pointers.reduce(0) { sum, certificate in
      // Each name is preceded by 2 bytes of length. With nil, OpenSSL only returns the length.
      sum + 2 + max(0, Int(unsafe i2d_X509_NAME(X509_get_subject_name(certificate), nil)))
    }
  }

  /// The facts about each certificate, in the order of the file.
  var facts: [CertificateFacts] { unsafe pointers.map { unsafe CertificateFacts($0) } }

  /// The subjects' names (RFC 2253), by the SHA-256 of their public keys. A successor can have the
  /// same name.
  var namesByKey: [[UInt8]: String] {
    let keys = unsafe pointers.map { certificate in
      var digest = [UInt8](repeating: 0, count: 32)
      // SHA-256 writes 32 bytes.
      unsafe X509_pubkey_digest(certificate, EVP_sha256(), &digest, nil)
      return digest
    }
    return Dictionary(zip(keys, facts.map(\.subject))) { first, _ in first }
  }

  /// Whom the leaf stands for, in no order: its DNS names but `localhost`, or else all its
  /// alternative names, or else its subject. Servers of one service often differ in addresses only.
  var serviceNames: [String] {
    // The leaf owns the extension, and is valid as long as this object exists.
    let index = unsafe X509_get_ext_by_NID(leaf, NID_subject_alt_name, -1)
    guard let names = unsafe X509_get_ext(leaf, index) else { return [facts[0].subject] }
    let all = unsafe CertificateFacts.printed { unsafe X509V3_EXT_print($0, names, 0, 0) == 1 }
      .lowercased().split { $0 == "," }.map { String($0.drop { $0 == " " }) }
    let hosts = all.filter { $0.hasPrefix("dns:") && $0 != "dns:localhost" }
    return hosts.isEmpty ? all : hosts
  }

  /// Checks the chain as clients do at `now`, in seconds since 1970-01-01T00:00:00Z, and returns
  /// warnings.
  func findings(path: String, at now: Int64) -> [TLSFinding] {
    let facts = self.facts
    var findings = brokenLink(facts, path: path).map { [$0] } ?? []
    for one in facts {
      if one.notAfter < now {
        findings.append(.expired(path: path, subject: one.subject, notAfter: one.notAfter))
      }
      if one.notBefore > now {
        findings.append(.notYetValid(path: path, subject: one.subject, notBefore: one.notBefore))
      }
    }
    // The leaf is valid as long as this object exists.
    if unsafe X509_get_ext_by_NID(leaf, NID_subject_alt_name, -1) < 0 {
      findings.append(.noSubjectAlternativeName(path: path))
    }
    if unsafe X509_check_purpose(leaf, X509_PURPOSE_SSL_SERVER, 0) != 1 {
      findings.append(.notForServers(path: path))
    }
    return findings
  }

  /// A warning about the first certificate that should be followed by its issuer but is not.
  ///
  /// A root needs no issuer. The last of several certificates needs none either: its issuer is a
  /// root that clients have. A leaf alone does need its issuer, because few CAs work without an
  /// intermediate.
  private func brokenLink(_ facts: [CertificateFacts], path: String) -> TLSFinding? {
    for index in facts.indices where index == 0 || index + 1 < facts.count {
      // All pointers are valid as long as this object exists.
      let certificate = unsafe pointers[index]
      func isIssuer(_ other: Int) -> Bool {
        unsafe X509_check_issued(pointers[other], certificate) == X509_V_OK
      }
      if unsafe X509_self_signed(certificate, 0) == 1 { continue }
      if index + 1 < facts.count, isIssuer(index + 1) { continue }
      let subject = facts[index].subject
      return facts.indices.contains(where: isIssuer)
        ? .chainOutOfOrder(path: path, subject: subject)
        : .missingIssuer(path: path, subject: subject, issuer: facts[index].issuer)
    }
    return nil
  }
}

/// The facts about a certificate that logs and metrics show.
package struct CertificateFacts: Hashable, Sendable {
  /// The subject's name in RFC 2253 form, in UTF-8 and escaped: `CN=vault.example.com,O=Example`.
  package let subject: String
  /// The issuer's name in the same form.
  package let issuer: String
  /// The last common name of the subject; nil if it has none.
  package let commonName: String?
  /// The serial number in capital hexadecimal digits, as `openssl x509 -serial` prints it.
  package let serial: String
  /// The first second of validity, since 1970-01-01T00:00:00Z.
  package let notBefore: Int64
  /// The last second of validity, since 1970-01-01T00:00:00Z.
  package let notAfter: Int64
  /// `ECDSA P-256`, `RSA 2048`, or OpenSSL's name of the type.
  package let key: String

  /// Copies the facts from a valid certificate, which the caller continues to own.
  init(_ certificate: OpaquePointer) {
    // The certificate owns everything that is read below, and all of it is copied.
    let name = unsafe X509_get_subject_name(certificate)
    subject = unsafe Self.text(of: name)
    issuer = unsafe Self.text(of: X509_get_issuer_name(certificate))
    commonName = unsafe Self.commonName(of: name)
    serial = unsafe Self.hexadecimal(X509_get0_serialNumber(certificate))
    notBefore = unsafe Self.seconds(X509_get0_notBefore(certificate))
    notAfter = unsafe Self.seconds(X509_get0_notAfter(certificate))
    key = unsafe Self.publicKey(of: certificate).map { unsafe Self.keyName($0) } ?? "unknown"
  }

  /// The key, which the certificate owns; nil if this OpenSSL does not know its type, as 3.0 does
  /// not know ML-DSA. Functions that take a key crash on null.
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

  /// What `print` writes to a BIO, which it must not keep; empty if it returns false.
  fileprivate static func printed(by print: (OpaquePointer) -> Bool) -> String {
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
    while case let next = unsafe X509_NAME_get_index_by_NID(name, NID_commonName, last), next >= 0 {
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

  /// The bytes of an ASN.1 integer or string in capital hexadecimal digits.
  static func hexadecimal(_ integer: UnsafePointer<ASN1_INTEGER>?) -> String {
    // It has `length` bytes; those of an integer are most significant first, without leading zeros.
    let bytes = unsafe UnsafeBufferPointer(
      start: ASN1_STRING_get0_data(integer), count: Int(ASN1_STRING_length(integer)))
    let digits = Array("0123456789ABCDEF".utf8)
    let text = unsafe bytes.flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] }
    return String(decoding: text, as: UTF8.self)
  }

  /// Converts a time to seconds since 1970-01-01T00:00:00Z; 0 if it is malformed.
  static func seconds(_ time: UnsafePointer<ASN1_TIME>?) -> Int64 {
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
