import COpenSSL

/// The parts of a certificate (RFC 5280 §4.1), as they are encoded.
struct CertificateFields {
  struct Extension {
    let identifier: DERValue
    let nid: Int32
    /// The `critical` flag; nil if it is omitted, which means false.
    let criticality: DERValue?
    /// Nil if the extension's value is not DER.
    let value: DERValue?

    var isCritical: Bool { criticality.map { $0.content != [0] } ?? false }
  }

  /// The X.509 version, from 1 to 3, or 4 if it is malformed.
  let version: Int
  let serial: DERValue
  let signatureAlgorithm: DERValue
  let outerSignatureAlgorithm: DERValue
  let issuer: DERValue
  let subject: DERValue
  /// The type of the key, such as `NID_rsaEncryption`.
  let keyType: Int32
  let keyParameters: DERValue?
  let key: ArraySlice<UInt8>
  let extensions: [Extension]

  /// Nil if the certificate is not DER.
  init?(_ certificate: Certificate) {
    guard let whole = DERValue(certificate.der[...]), let signed = whole[0], let outer = whole[1]
    else { return nil }
    let versionField = signed.child(tagged: DERValue.Tag.constructed(0))
    let parts = Array(signed.children.dropFirst(versionField == nil ? 0 : 1))
    guard parts.count >= 6, let keyAlgorithm = parts[5][0], let keyBits = parts[5][1] else {
      return nil
    }
    version = versionField.map { $0[0]?.integer ?? .max }.map { min($0, 3) + 1 } ?? 1
    serial = parts[0]
    signatureAlgorithm = parts[1]
    outerSignatureAlgorithm = outer
    issuer = parts[2]
    subject = parts[4]
    keyType = keyAlgorithm[0]?.nid ?? NID_undef
    keyParameters = keyAlgorithm[1]
    // The first byte counts the unused bits.
    key = keyBits.content.dropFirst()
    let list = version == 3 ? signed.child(tagged: DERValue.Tag.constructed(3))?[0] : nil
    extensions = (list?.children ?? []).compactMap { entry in
      guard let identifier = entry[0], let octets = entry.children.last else { return nil }
      return Extension(
        identifier: identifier, nid: identifier.nid,
        criticality: entry.child(tagged: DERValue.Tag.boolean), value: DERValue(octets.content))
    }
  }

  subscript(nid: Int32) -> DERValue? { extensions.first { $0.nid == nid }?.value }

  var alternativeNames: [GeneralName] {
    (self[NID_subject_alt_name]?.children ?? []).map(GeneralName.init)
  }

  var nameConstraints: [GeneralName] { subtrees(0) + excludedNames }
  var excludedNames: [GeneralName] { subtrees(1) }

  private func subtrees(_ number: UInt8) -> [GeneralName] {
    let list = self[NID_name_constraints]?.child(tagged: DERValue.Tag.constructed(number))
    return (list?.children ?? []).compactMap { $0[0] }.map(GeneralName.init)
  }

  /// Nil unless the key is RSA. The exponent is nil if it is negative or too large for `Int`.
  var rsa: (bits: Int, exponent: Int?)? {
    guard keyType == NID_rsaEncryption, let numbers = DERValue(key), let modulus = numbers[0] else {
      return nil
    }
    let digits = modulus.content.drop { $0 == 0 }
    return (8 * digits.count - (digits.first?.leadingZeroBitCount ?? 0), numbers[1]?.integer)
  }

  /// Nil unless the key is on a named curve.
  var curve: Int32? {
    guard keyType == NID_X9_62_id_ecPublicKey, keyParameters?.tag == DERValue.Tag.objectIdentifier
    else { return nil }
    return keyParameters?.nid
  }

  /// Whether the certificate demands a stapled OCSP response (RFC 7633).
  var mustStaple: Bool {
    self[NID_tlsfeature]?.children.contains { $0.integer == Int(TLSEXT_TYPE_status_request) }
      ?? false
  }
}
