import COpenSSL

/// What Go's TLS client demands of a chain, beyond what OpenSSL does. The `vault` and `bao`
/// commands, their agents and most of Vault's libraries use that client.
///
/// This folder models those checks. `CertificateVerdict` calls `GoVerdict`, which applies *file*
/// rules to each certificate that the server sends. It applies *path* rules to the leaf and its
/// issuers, up to and including an *anchor*: a certificate that clients trust.
///
/// A rule must reject only what Go rejects, because a mistaken rejection blocks a renewal, and the
/// current certificate then expires. The table covers what real CAs issue, and not every fault that
/// Go finds. `tls/test_verdict_agrees_with_go.py` compares this table with `vault` and `bao`.
package enum GoRule: CaseIterable, Sendable {
  case encoding, nameString, negativeSerial, repeatedExtension, malformedExtension
  case largeIdentifier, criticalIdentifier, alternativeName, constraintSyntax, curve, keyEncoding,
    keySize
  case leafKey, issuerKey, signatureAlgorithm, issuerName, criticalExtension, authority
  case pathLength, keyUsage, policy, constrainedName

  enum Scope {
    /// Go parses every certificate that the server sends, even one that no path needs.
    case file(isBroken: (CertificateFields) -> Bool)
    /// Go checks only the certificates on a path from the leaf, and tries every possible path.
    case path(isBroken: (PathStep) -> Bool)
  }

  /// The rule's texts and its test. In messages, `fault` follows "the certificate has".
  var definition: (fault: String, remedy: String, scope: Scope) {
    switch self {
    case .encoding:
      ("an encoding that is not DER", Self.reissue, .file(isBroken: \.hasLaxEncoding))
    case .nameString:
      (
        "a subject or issuer that its string type cannot hold, such as `_` in a PrintableString",
        "have the CA encode that name as a UTF8String", .file(isBroken: \.hasInvalidNameString)
      )
    case .negativeSerial:
      ("a negative serial number", Self.reissue, .file(isBroken: \.serial.isNegative))
    case .repeatedExtension:
      (
        "the same extension twice, such as subjectAltName",
        "issue it with each extension once, and all names in one",
        .file(isBroken: \.hasRepeatedExtension)
      )
    case .malformedExtension:
      (
        "a malformed extension, a repeated policy, or a relative CRL distribution point",
        Self.reissue, .file(isBroken: \.hasMalformedExtension)
      )
    case .largeIdentifier:
      (
        "an OID with a number of 2^31 or more, such as a UUID under 2.25, as the type of an extension, "
          + "a key usage, a name's attribute or an access method",
        "issue it without that OID", .file(isBroken: \.hasLargeIdentifier)
      )
    case .criticalIdentifier:
      (
        "a key identifier or an authority information access that is critical",
        "do not mark that extension as critical", .file(isBroken: \.hasCriticalIdentifier)
      )
    case .alternativeName:
      (
        "an alternative name that does not parse, such as a malformed URI",
        "issue it without that name", .file { !$0.alternativeNames.allSatisfy(\.isValidAsName) }
      )
    case .constraintSyntax:
      (
        "a name constraint that does not parse, such as a domain that ends in a dot", Self.reissue,
        .file { !$0.nameConstraints.allSatisfy(\.isValidAsConstraint) }
      )
    case .curve:
      (
        "a key on an uncommon curve, or with explicit curve parameters",
        "use RSA, or a named curve such as P-256", .file(isBroken: \.hasUnknownCurve)
      )
    case .keyEncoding:
      (
        "a key in an unusual encoding, such as a compressed point", "issue it for a new key",
        .file(isBroken: \.hasUnusualKeyEncoding)
      )
    case .keySize:
      (
        "an RSA key of more than 8,192 bits", "use a smaller key",
        .file { ($0.rsa?.bits ?? 0) > 8192 }
      )
    case .leafKey:
      (
        "a type of key that Go's TLS lacks, such as RSA-PSS, P-224 or Ed448",
        "issue a certificate for an RSA or a P-256 key",
        .path { $0.isLeaf && (!$0.fields.hasSigningKey || $0.fields.curve == NID_secp224r1) }
      )
    case .issuerKey:
      (
        "a type of key that Go lacks, such as RSA-PSS, DSA or Ed448",
        "use a CA with an RSA or a P-256 key", .path { !$0.isLeaf && !$0.fields.hasSigningKey }
      )
    case .signatureAlgorithm:
      (
        "a weak or uncommon signature, such as SHA-1, SHA-224, SHA-3, or RSA-PSS with a salt that "
          + "is not as long as the hash",
        "have the CA sign it with SHA-256", .path { !$0.isAnchor && !$0.fields.hasAllowedSignature }
      )
    case .issuerName:
      (
        "an issuer name that differs from its CA's subject in string type, case or spacing",
        Self.reissue, .path(isBroken: \.misnamesIssuer)
      )
    case .criticalExtension:
      (
        "a critical extension that Go does not handle, such as name constraints on a directory name",
        "do not mark that extension as critical", .path(isBroken: \.fields.hasUnhandledExtension)
      )
    case .authority:
      ("no basic constraints with CA:TRUE", Self.reissue, .path(isBroken: \.lacksAuthority))
    case .pathLength:
      (
        "a path length that the CAs below it exceed, counting the self-issued ones", Self.reissue,
        .path(isBroken: \.exceedsPathLength)
      )
    case .keyUsage:
      (
        "extended key usages without serverAuth", "issue it with serverAuth",
        .path(isBroken: \.fields.lacksServerAuth)
      )
    case .policy:
      (
        "no certificate policy that its CAs allow, although one requires an explicit policy",
        "issue it with that CA's policy", .path(isBroken: \.lacksRequiredPolicy)
      )
    case .constrainedName:
      (
        "an alternative name that fails its CA's name constraints, such as a URI without a domain",
        "issue it without that name", .path(isBroken: \.hasForbiddenName)
      )
    }
  }

  private static let reissue = "have the CA reissue it"
}
