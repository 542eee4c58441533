import Sys

/// A warning about a file or an option that has a problem but is still usable. Times are in Unix
/// time.
package enum TLSWarning: Hashable, Sendable {
  case skipped(path: String, line: Int, what: String)
  /// A file in a directory of CAs is not used, because of this error.
  case skippedFile(String)
  case noAuthorities(path: String)
  case unknownCipher(option: String, name: String)
  /// Several different certificates in the file match the key. `serial` and `notAfter` describe the
  /// served certificate.
  case severalLeaves(path: String, serial: String, notAfter: Int64)
  /// The issuer of `subject` is in the file, but does not come directly after `subject`. The chain
  /// was not sorted, because its certificates do not form a single path.
  case chainOutOfOrder(path: String, subject: String)
  case missingIssuer(path: String, subject: String, issuer: String)
  case chainTooLarge(path: String, bytes: Int)
  case lostCrossCertificate(path: String, root: String)
  /// The file lacks the issuer of the intermediate `subject`, and continues with `next` instead. If
  /// that issuer is a root that clients have, `next` is merely unneeded. Otherwise the chain has a
  /// gap.
  case gapOrSpare(path: String, subject: String, issuer: String, next: String)
  case expired(path: String, subject: String, notAfter: Int64)
  case notYetValid(path: String, subject: String, notBefore: Int64)
  /// The leaf has no DNS name or IP address as an alternative name. Many clients, such as Go's,
  /// ignore the common name.
  case noSubjectAlternativeName(path: String)
  /// A certificate is expired or not valid yet, and the chain reaches a root without it.
  case invalidSpare(path: String, subject: String)
  /// OpenSSL fails to verify the chain. `reason` is OpenSSL's text.
  case unverified(path: String, subject: String, reason: String)
  /// OpenSSL fails to verify the chain, but only with `X509_V_FLAG_X509_STRICT`.
  case notStrictlyValid(path: String, subject: String, reason: String)
  /// The system's CAs verify the previous chain, but not the new chain, whose top certificate was
  /// issued by `issuer`.
  case lostSystemTrust(path: String, issuer: String)
  case rejectedByGo(path: String, subject: String, rule: GoRule)
  /// The leaf has its CA's subject, and no key identifier tells them apart, so OpenSSL mistakes the
  /// leaf for self-signed.
  case looksSelfSigned(path: String, subject: String)
  case rejectedBySome(path: String, trait: String)
  /// A reload keeps the previous certificate until the new one is valid.
  case renewalWaits(path: String, until: Int64)
  /// The new leaf lacks these DNS names or IP addresses, which the previous leaf had.
  case lostNames(path: String, names: [String])
  /// TLS 1.2 is served by default, although the host's openssl.cnf requires TLS 1.3.
  case hostMinimumOverridden
  case noCipherForKeys
  case noCommonGroup(TLSVersion)
  case noCompatibleClient
  /// `mode` has the permission bits of stat(2).
  case worldAccessibleSecret(path: String, mode: UInt32, advice: String)
  case weakCiphers(names: [String])
  case revocationListExpired(path: String, issuer: String, nextUpdate: Int64)
  case revocationListsRemoved(path: String, issuer: String)
  /// A reload has removed the client CA `authority`. CAs are compared by key, so the file may still
  /// have a CA of that name.
  case clientAuthorityRemoved(path: String, authority: String)
  /// No client CA has signed the CRL of `issuer`, so each handshake would have to verify that CRL.
  /// It is too large for that, so the clients of `issuer` are rejected.
  case revocationListUnverified(path: String, issuer: String)
  /// The clients of `authority` are rejected, because of a fault in that CA or its CRL. `reason` is
  /// OpenSSL's text.
  case clientsRejected(path: String, authority: String, serial: String, reason: String)

  /// Whether this warning reports an expiry. The daemon does not log such warnings, because it
  /// already logs each `ExpiryStage`.
  package var isExpiry: Bool {
    switch self {
    case .expired, .revocationListExpired: true
    default: false
    }
  }
}

extension TLSWarning: CustomStringConvertible {
  /// Begins with the file or the option.
  package var description: String {
    switch self {
    case .skipped(let path, let line, let what): "\(path): line \(line): skipped \(what)"
    case .skippedFile(let error): "skipped \(error)"
    case .noAuthorities(let path): "\(path): contains no CA certificate: no server is trusted"
    case .unknownCipher("--tls-ciphers", let name)
    where TLSPolicy.intermediate.cipherSuites.split(separator: ":").contains(name[...]):
      "--tls-ciphers: `\(name)` is ignored: TLS 1.3 suites belong in --tls-ciphersuites"
    case .unknownCipher(let option, let name):
      "\(option): `\(name)` is ignored: \(openSSLVersionText()) has no such cipher"
    case .severalLeaves(let path, let serial, let notAfter):
      "\(path): several different leaves have this key, and the first is served (serial \(serial), "
        + "valid until \(WallClock.text(notAfter))): keep the one that you want, and remove the others"
    case .chainOutOfOrder(let path, let subject):
      "\(path): the chain is out of order: the issuer of `\(subject)` must follow it; remove any "
        + "repeated or spare certificate, and add any that is missing"
    case .gapOrSpare(let path, let subject, let issuer, let next):
      "\(path): `\(subject)` is followed by `\(next)`, which is not its issuer: remove that "
        + "certificate if it is repeated or spare, or else add the certificate of `\(issuer)`"
    case .missingIssuer(let path, let subject, let issuer):
      "\(path): the issuer of `\(subject)` is missing: add the certificate of `\(issuer)`"
    case .lostCrossCertificate(let path, let root):
      "\(path): lacks the previous file's cross-certificate of `\(root)`: clients that have only the "
        + "old root reject the chain"
    case .expired(let path, let subject, let notAfter):
      "\(path): `\(subject)` expired at \(WallClock.text(notAfter))"
    case .notYetValid(let path, let subject, let notBefore):
      "\(path): `\(subject)` is not valid before \(WallClock.text(notBefore))"
    case .noSubjectAlternativeName(let path):
      "\(path): the leaf has no DNS name or IP address as a subject alternative name: "
        + "clients reject it"
    case .invalidSpare(let path, let subject):
      "\(path): `\(subject)` is expired or not valid yet: if it is a cross-certificate, clients "
        + "that have only the older root need a valid one; otherwise remove it"
    case .unverified(let path, let subject, let reason):
      "\(path): `\(subject)` fails verification: \(reason)"
    case .notStrictlyValid(let path, let subject, let reason):
      "\(path): strict clients, such as hvac on Python 3.13, reject `\(subject)`: \(reason); "
        + "have the CA reissue that certificate"
    case .chainTooLarge(let path, let bytes):
      "\(path): its certificates take \(bytes) bytes of a handshake, and OpenSSL's clients, such as "
        + "curl, accept 100 KiB"
    case .lostSystemTrust(let path, let issuer):
      "\(path): this host's CAs verify the previous chain, but not this one, which leads only to "
        + "`\(issuer)`"
    case .rejectedByGo(let path, let subject, let rule):
      "\(path): Go clients, such as the vault command, may reject `\(subject)`: it has "
        + rule.definition.fault
    case .looksSelfSigned(let path, let subject):
      "\(path): the leaf has its CA's subject, `\(subject)`: OpenSSL's clients, such as curl, reject "
        + "it as self-signed; issue it with another subject"
    case .rejectedBySome(let path, let trait):
      "\(path): some clients reject a chain with \(trait): test yours, or issue another certificate"
    case .renewalWaits(let path, let until):
      "\(path): the previous certificate is served until the new one is valid, at "
        + "\(WallClock.text(until)): a restart before that would serve it too early"
    case .lostNames(let path, let names):
      "\(path): the new certificate lacks \(names.joined(separator: ", ").clipped(to: 200)), which "
        + "the previous one had: clients that use such a name reject it; issue it for every name"
    case .hostMinimumOverridden:
      "--tls-min: TLS 1.2 is served, although this host's openssl.cnf allows only TLS 1.3: "
        + "set --tls-min 1.3 to follow the host, or --tls-min 1.2 to keep serving it"
    case .noCipherForKeys:
      "--tls-ciphers: no cipher matches a certificate key: TLS 1.2 clients cannot connect"
    case .noCommonGroup(let version):
      "--tls-groups: most clients with TLS \(version.label) offer none of them, "
        + "or not the curve of the certificate: use P-256"
    case .noCompatibleClient:
      "--tls-ciphersuites, --cert-path: most clients with TLS 1.3 accept none of the suites, "
        + "or not the curve of the certificate"
    case .worldAccessibleSecret(let path, let mode, let advice):
      "\(path): every user can read or change this secret (mode \(octal(mode))): \(advice)"
    case .weakCiphers(let names):
      "--tls-ciphers: allows weak ciphers (CBC, or no ECDHE): \(names.joined(separator: ", "))"
    case .revocationListExpired(let path, let issuer, let nextUpdate):
      """
      \(path): the revocation list of `\(issuer)` expired at \(WallClock.text(nextUpdate)): \
      without another one, clients with certificates of this CA are rejected
      """
    case .revocationListsRemoved(let path, let issuer):
      "\(path): a revocation list of `\(issuer)` was removed: "
        + "the certificates that it revoked may be accepted again"
    case .clientAuthorityRemoved(let path, let authority):
      "\(path): the client CA `\(authority)` was removed: its clients are rejected unless they "
        + "send a chain to another CA of the file"
    case .revocationListUnverified(let path, let issuer):
      "\(path): the revocation list of `\(issuer)` is not signed by a client CA and longer than "
        + """
        \(RevocationList.unverifiedBytesMax) bytes: clients with certificates of this CA are \
        rejected; if it is an intermediate of a client CA, add it to the file of --client-ca
        """
    case .clientsRejected(let path, let authority, let serial, let reason):
      "\(path): certificates issued by `\(authority)` (serial \(serial)) are rejected: "
        + reason
    }
  }
}

private func octal(_ mode: UInt32) -> String {
  let digits = String(mode & 0o777, radix: 8)
  return String(repeating: "0", count: 4 - digits.count) + digits
}
