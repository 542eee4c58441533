import Sys

/// A warning about files or options that can be used nevertheless.
package enum TLSFinding: Hashable, Sendable {
  /// A certificate is in the wrong place: clients expect each certificate to be followed by its
  /// issuer.
  case chainOutOfOrder(path: String, subject: String)
  /// The issuer of a certificate is missing in the file. Clients that do not have the issuer refuse
  /// the chain.
  case missingIssuer(path: String, subject: String, issuer: String)
  /// A certificate has expired. All times here are in seconds since 1970-01-01T00:00:00Z.
  case expired(path: String, subject: String, notAfter: Int64)
  /// A certificate is not valid yet.
  case notYetValid(path: String, subject: String, notBefore: Int64)
  /// The leaf has no subject alternative name. Clients have ignored the common name for years, and
  /// refuse the leaf.
  case noSubjectAlternativeName(path: String)
  /// The leaf is not for servers (extended key usage, RFC 5280 §4.2.1.12). Clients refuse it.
  case notForServers(path: String)
  /// No cipher for TLS 1.2 fits the key of any certificate: such clients cannot connect.
  case noCipherForKeys
  /// Usual clients of this version offer none of the operator's key exchange groups.
  case noUsualGroup(TLSVersion)
  /// Usual clients of TLS 1.3 accept none of the cipher suites, or the key of no certificate.
  case noUsualClient
  /// Every user of the machine can read or change a file with a secret. The mode is the last nine
  /// bits of the mode in stat(2).
  case secretOpenToAll(path: String, mode: UInt32)
  /// The operator's own list allows cipher suites that Mozilla's policy does not.
  case weakCiphers(names: [String])
  /// A revocation list has expired. The clients of its issuer are refused unless there is another
  /// list that is valid.
  case revocationListExpired(path: String, issuer: String, nextUpdate: Int64)
  /// The file has fewer lists of an issuer than before. Clients that were refused may be accepted.
  case revocationListsLost(path: String, issuer: String)
  /// The file had a client CA with this name and another key before. Clients that were accepted may
  /// be refused.
  case clientAuthorityLost(path: String, authority: String)
  /// No client CA has signed a revocation list, and it is too long to be verified in each
  /// handshake. The clients of its issuer are refused.
  case revocationListUnverified(path: String, issuer: String)
  /// The clients of a client CA are refused because of the CA itself or of its revocation list.
  /// `reason` is OpenSSL's text.
  case clientsRefused(path: String, authority: String, serial: String, reason: String)

  /// True for an expiry. A running server logs these by itself: see `ExpiryStage`.
  package var isOfExpiry: Bool {
    switch self {
    case .expired, .revocationListExpired: true
    default: false
    }
  }
}

extension TLSFinding: CustomStringConvertible {
  /// One line for the operator; it begins with the file or the option.
  package var description: String {
    switch self {
    case .chainOutOfOrder(let path, let subject):
      "\(path): the chain is out of order: the issuer of `\(subject)` must follow it"
    case .missingIssuer(let path, let subject, let issuer):
      "\(path): the issuer of `\(subject)` is missing: add the certificate of `\(issuer)`"
    case .expired(let path, let subject, let notAfter):
      "\(path): `\(subject)` expired at \(WallClock.text(notAfter))"
    case .notYetValid(let path, let subject, let notBefore):
      "\(path): `\(subject)` is not valid before \(WallClock.text(notBefore))"
    case .noSubjectAlternativeName(let path):
      "\(path): the leaf has no subject alternative name: clients refuse it"
    case .notForServers(let path):
      "\(path): the leaf is not for servers (extended key usage): clients refuse it"
    case .noCipherForKeys:
      "--tls-ciphers: no cipher fits the key of a certificate: clients with TLS 1.2 are refused"
    case .noUsualGroup(let version):
      "--tls-groups: most clients with TLS \(version.label) offer none of them, "
        + "or not the curve of the certificate: use P-256"
    case .noUsualClient:
      "--tls-ciphersuites, --cert-path: most clients with TLS 1.3 accept none of the suites, "
        + "or not the curve of the certificate"
    case .secretOpenToAll(let path, let mode):
      "\(path): every user can read or change this secret (mode \(octal(mode))): use chmod 0600"
    case .weakCiphers(let names):
      "--tls-ciphers: allows weak ciphers (CBC, or no ECDHE): \(names.joined(separator: ", "))"
    case .revocationListExpired(let path, let issuer, let nextUpdate):
      """
      \(path): the revocation list of `\(issuer)` expired at \(WallClock.text(nextUpdate)): \
      without another one, clients with certificates of this CA are refused
      """
    case .revocationListsLost(let path, let issuer):
      "\(path): a revocation list of `\(issuer)` is gone: "
        + "it keeps out none of the clients that it revoked"
    case .clientAuthorityLost(let path, let authority):
      "\(path): the client CA `\(authority)` is gone: its clients are refused, unless they show a "
        + "chain to another CA of the file"
    case .revocationListUnverified(let path, let issuer):
      "\(path): the revocation list of `\(issuer)` is not signed by a client CA and longer than "
        + """
        \(RevocationList.unverifiedBytesMax) bytes: clients with certificates of this CA are \
        refused; if it is an intermediate of a client CA, add it to the file of --client-ca
        """
    case .clientsRefused(let path, let authority, let serial, let reason):
      "\(path): clients that `\(authority)` (serial \(serial)) has certified itself are refused: "
        + reason
    }
  }
}

private func octal(_ mode: UInt32) -> String {
  let digits = String(mode & 0o777, radix: 8)
  return String(repeating: "0", count: 4 - digits.count) + digits
}
