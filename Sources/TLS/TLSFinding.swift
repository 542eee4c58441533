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

/// Something that expires, after which clients fail: a certificate of the server, a certificate of
/// a client CA, or a revocation list.
package enum Expiring: Hashable, Sendable {
  /// The purpose of a certificate; the raw value is the label in metrics.
  package enum Role: String, CaseIterable, Sendable {
    /// The server's own certificate.
    case leaf
    /// A certificate that the server sends with the leaf.
    case chain
    /// A CA that signs client certificates.
    case clientAuthority = "client_ca"
    /// A certificate that this program shows to Consul or to Vault's nodes, or that it sends with
    /// it.
    case shown
  }

  /// A certificate, and the file that contains it.
  case certificate(Role, path: String, CertificateFacts)
  /// A revocation list, and the file that contains it. `issuer` is in RFC 2253 form; the times are
  /// in seconds since 1970-01-01T00:00:00Z.
  case revocationList(path: String, issuer: String, lastUpdate: Int64, nextUpdate: Int64)

  /// The first second of validity, since 1970-01-01T00:00:00Z.
  package var start: Int64 {
    switch self {
    case .certificate(_, _, let facts): facts.notBefore
    case .revocationList(_, _, let lastUpdate, _): lastUpdate
    }
  }

  /// The last second of validity, since 1970-01-01T00:00:00Z.
  package var end: Int64 {
    switch self {
    case .certificate(_, _, let facts): facts.notAfter
    case .revocationList(_, _, _, let nextUpdate): nextUpdate
    }
  }

  /// The time from start to end, in seconds; never negative.
  package var lifetimeSeconds: Int64 { max(0, end - start) }

  /// How close the end is at `now`, which is in seconds since 1970-01-01T00:00:00Z.
  package func stage(at now: Int64) -> ExpiryStage {
    let left = end - now
    if left < 0 { return .ended }
    // A CA lives for years, so that half a year and two months are early enough.
    if left <= min(lifetimeSeconds / 6, 60 * 86_400) { return .lastSixth }
    return left <= min(lifetimeSeconds / 3, 180 * 86_400) ? .lastThird : .farOff
  }

  /// The warning of `--check-config` if this has expired at `now`; otherwise nil.
  func finding(at now: Int64) -> TLSFinding? {
    if stage(at: now) != .ended { return nil }
    return switch self {
    case .certificate(_, let path, let facts):
      .expired(path: path, subject: facts.subject, notAfter: facts.notAfter)
    case .revocationList(let path, let issuer, _, let nextUpdate):
      .revocationListExpired(path: path, issuer: issuer, nextUpdate: nextUpdate)
    }
  }
}

/// How close an expiry is, in the steps at which the log warns. The steps are fractions of the
/// lifetime, because certificates live for years or for hours.
package enum ExpiryStage: Int, Comparable, Sendable, CaseIterable {
  case farOff
  /// At most a third of the lifetime, and half a year, is left. An automatic renewal has happened
  /// by now.
  case lastThird
  /// At most a sixth of the lifetime, and two months, is left.
  case lastSixth
  case ended

  /// The later stage is the greater one: a warning is due when the stage grows.
  package static func < (left: ExpiryStage, right: ExpiryStage) -> Bool {
    left.rawValue < right.rawValue
  }
}
