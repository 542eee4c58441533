import COpenSSL

/// The tests of `GoRule` that concern one certificate.
extension CertificateFields {
  private typealias Tag = DERValue.Tag

  // MARK: Encoding

  var hasLaxEncoding: Bool {
    version > 3 || signatureAlgorithm.bytes != outerSignatureAlgorithm.bytes
      || extensions.contains { $0.criticality?.isLaxBoolean == true }
  }

  var hasInvalidNameString: Bool {
    let attributes = (issuer.children + subject.children).flatMap(\.children)
    return !attributes.compactMap { $0[1] }.allSatisfy(Self.isValidString)
  }

  /// Whether Go accepts this string in a name. Unicode needs no check here, because OpenSSL does
  /// not load a name with invalid UTF-8 or a surrogate.
  private static func isValidString(_ value: DERValue) -> Bool {
    switch Int32(value.tag) {
    case V_ASN1_UTF8STRING, V_ASN1_T61STRING, V_ASN1_BMPSTRING: true
    case V_ASN1_PRINTABLESTRING: value.content.isAlphanumeric(or: " '()+,-./:=?*&")
    case V_ASN1_IA5STRING: value.content.isASCII
    case V_ASN1_NUMERICSTRING: value.content.allSatisfy("0123456789 ".utf8.contains)
    default: false
    }
  }

  /// Whether an OID has an arc that exceeds Go's limit of 31 bits. Policy OIDs have no such limit.
  var hasLargeIdentifier: Bool {
    let attributes = (issuer.children + subject.children).flatMap(\.children)
    let accesses = self[NID_info_access]?.children ?? []
    let identifiers =
      extensions.map(\.identifier) + (self[NID_ext_key_usage]?.children ?? [])
      + (attributes + accesses).compactMap { $0[0] }
    return identifiers.contains(where: \.hasLargeArc)
  }

  // MARK: Extensions

  /// The extensions that Go reads, with the ASN.1 tags that Go expects: `tag` for the value, and
  /// `elements` for the items of a list.
  private static let knownExtensions: [Int32: (tag: UInt8, elements: UInt8?)] = [
    NID_subject_key_identifier: (Tag.octetString, nil),
    NID_authority_key_identifier: (Tag.sequence, nil),
    NID_key_usage: (Tag.bitString, nil),
    NID_ext_key_usage: (Tag.sequence, Tag.objectIdentifier),
    NID_basic_constraints: (Tag.sequence, nil),
    NID_subject_alt_name: (Tag.sequence, nil),
    NID_name_constraints: (Tag.sequence, nil),
    NID_crl_distribution_points: (Tag.sequence, Tag.sequence),
    NID_info_access: (Tag.sequence, Tag.sequence),
    NID_certificate_policies: (Tag.sequence, Tag.sequence),
    NID_policy_mappings: (Tag.sequence, Tag.sequence),
    NID_policy_constraints: (Tag.sequence, nil),
    NID_inhibit_any_policy: (Tag.integer, nil),
  ]

  var hasRepeatedExtension: Bool {
    Set(extensions.map(\.identifier.bytes)).count < extensions.count
  }

  var hasMalformedExtension: Bool { extensions.contains(where: isMalformed) }

  private func isMalformed(_ entry: Extension) -> Bool {
    guard let shape = Self.knownExtensions[entry.nid] else { return false }
    guard let value = entry.value, value.tag == shape.tag else { return true }
    let list = value.children
    if let tag = shape.elements, list.contains(where: { $0.tag != tag }) { return true }
    return switch entry.nid {
    case NID_basic_constraints:
      list.contains { $0.isLaxBoolean || ($0.tag == Tag.integer && $0.integer == nil) }
    case NID_name_constraints: nameConstraints.isEmpty
    case NID_certificate_policies: Set(list.map { $0[0]?.bytes }).count < list.count
    case NID_crl_distribution_points:
      list.compactMap { $0.child(tagged: Tag.constructed(0)) }
        .contains { name in name[0]?.tag != Tag.constructed(0) }
    default: false
    }
  }

  var hasCriticalIdentifier: Bool {
    let identifiers = [NID_subject_key_identifier, NID_authority_key_identifier, NID_info_access]
    return extensions.contains { $0.isCritical && identifiers.contains($0.nid) }
  }

  var hasUnhandledExtension: Bool {
    extensions.filter(\.isCritical).contains { entry in
      switch entry.nid {
      case NID_subject_alt_name: alternativeNames.allSatisfy(\.isOther)
      case NID_name_constraints: nameConstraints.contains(where: \.isOther)
      default: Self.knownExtensions[entry.nid] == nil
      }
    }
  }

  /// Whether the extended key usage excludes TLS servers. Unlike Go, OpenSSL also accepts the old
  /// usages for server-gated cryptography.
  var lacksServerAuth: Bool {
    let usages = self[NID_ext_key_usage]?.children.map(\.nid) ?? []
    return !usages.isEmpty && !usages.contains(NID_server_auth)
      && !usages.contains(NID_anyExtendedKeyUsage)
  }

  // MARK: Keys and signatures

  var hasUnknownCurve: Bool {
    let known = [NID_secp224r1, NID_X9_62_prime256v1, NID_secp384r1, NID_secp521r1]
    return keyType == NID_X9_62_id_ecPublicKey && !known.contains(curve ?? NID_undef)
  }

  var hasUnusualKeyEncoding: Bool {
    switch keyType {
    case NID_X9_62_id_ecPublicKey: key.first != UInt8(POINT_CONVERSION_UNCOMPRESSED.rawValue)
    case NID_rsaEncryption: keyParameters?.tag != Tag.null || rsa?.exponent == nil
    default: false
    }
  }

  /// Whether Go can verify this key's signatures.
  var hasSigningKey: Bool {
    if let rsa { return (rsa.exponent ?? 0) <= Int32.max }
    return keyType == NID_X9_62_id_ecPublicKey || keyType == NID_ED25519
  }

  private static let allowedSignatures = [
    NID_sha256WithRSAEncryption, NID_sha384WithRSAEncryption, NID_sha512WithRSAEncryption,
    NID_ecdsa_with_SHA256, NID_ecdsa_with_SHA384, NID_ecdsa_with_SHA512, NID_ED25519,
  ]
  /// The digests that Go allows for RSA-PSS, each with the salt length that Go requires, in bytes.
  private static let allowedSalts = [NID_sha256: 32, NID_sha384: 48, NID_sha512: 64]

  var hasAllowedSignature: Bool {
    let algorithm = signatureAlgorithm[0]?.nid ?? NID_undef
    guard algorithm == NID_rsassaPss else { return Self.allowedSignatures.contains(algorithm) }
    // RFC 4055 §3.1. A missing parameter means SHA-1, or a salt of 20 bytes.
    func parameter(_ number: UInt8) -> DERValue? {
      signatureAlgorithm[1]?.child(tagged: Tag.constructed(number))?[0]
    }
    guard let digest = parameter(0)?[0]?.nid, let salt = Self.allowedSalts[digest] else {
      return false
    }
    let maskDigest = parameter(1)?[1]?[0]?.nid
    return maskDigest == digest && parameter(2)?.integer == salt
  }
}
