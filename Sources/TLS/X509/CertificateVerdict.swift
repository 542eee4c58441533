import COpenSSL

/// Predicts whether clients will accept a server's chain. The start, the reload, the commands and
/// the status page all use this one verdict.
///
/// This host does not know which roots the clients trust. So the verdict follows the leaf's issuers
/// as far as the file has them, and verifies that path with OpenSSL and with Go's rules. In two
/// cases, a renewal must also lead to a root that this host trusts (`KnownRoots`):
///
/// - It drops a needed issuer that the previous chain had.
/// - The system's CAs trusted the previous chain.
///
/// Known limits: the redirector may accept these chains, although clients reject them.
///
/// - A chain from a CA that clients do not trust, if a reload or the certbot hook installs it.
/// - A chain from a new CA with the previous CA's name. The redirector notices this change if
///   `--vault-cacert` has the previous root.
/// - At a start, or from a new private CA: a chain that ends before an intermediate that clients
///   need. It gets at most a warning.
/// - At a start, or from a new private CA: a chain with an expired intermediate above the leaf's
///   issuer. It gets a warning and an expiry alert.
/// - For Python 3.13, a chain whose root fails strict mode and is not in the file.
///
/// Known limits: the verdict rejects these chains, although some clients accept them.
///
/// - A renewal that drops a private root's valid cross-certificate, or a chain whose
///   cross-certificate breaks a rule. Clients that trust the root itself accept both.
/// - A renewal that leads to a public root that this host's `ca-certificates` package still lacks.
/// - A leaf with only a common name, which curl accepts and Go does not.
///
/// An expired cross-certificate above the leaf's issuer is not rejected. It raises an expiry alert,
/// unless the file or this host has the root with the same name and key.
package struct CertificateVerdict: Sendable {
  /// A reason for which clients are known to reject a chain.
  package struct Rejection: Equatable, Sendable {
    package enum Cause: Equatable, Sendable {
      case leafValidity, intermediateValidity, missingIntermediate
      case noSubjectAlternativeName
      /// The chain breaks one of Go's rules. A reload, a hook or a sync tolerates a `Cause` that
      /// the current chain has too. `isLeaf` is part of the cause, so that a fault of the current
      /// CA does not excuse the same fault in a new leaf.
      case go(GoRule, isLeaf: Bool)
      /// The system's CAs verify the previous chain, but not the new one.
      case lostSystemTrust
      /// The new file has its root, but has dropped that root's cross-certificate.
      case lostCrossCertificate
      /// OpenSSL rejects the path with this `X509_V_ERR_…`.
      case verification(Int32)
      case tooLarge
    }

    package let cause: Cause
    package let warning: TLSWarning

    package var remedy: String {
      switch cause {
      case .leafValidity: "issue a new certificate, or correct this host's clock"
      case .intermediateValidity: "put the CA's current intermediate into the chain's file"
      case .missingIntermediate: "use the full chain, with every intermediate up to the root"
      case .lostCrossCertificate:
        "keep the cross-certificate in the file, or add the new root to --vault-cacert once all "
          + "clients have that root"
      case .go(let rule, isLeaf: true): rule.definition.remedy
      case .go(let rule, isLeaf: false):
        switch rule.definition.scope {
        case .file:
          "if it is a root or spare, remove it from the file; else \(rule.definition.remedy)"
        case .path:
          "\(rule.definition.remedy); if it is a cross-certificate that clients do not need, remove "
            + "it, or add their root to --vault-cacert"
        }
      case .lostSystemTrust:
        "use the full chain, such as fullchain.pem. If your clients trust its root, add that to "
          + "--vault-cacert, or install the pair with --force and restart"
      case .noSubjectAlternativeName: "issue it with each name that clients use as a DNS SAN"
      case .tooLarge: "keep only the leaf and its intermediates in the file, and no bundle of CAs"
      case .verification(X509_V_ERR_INVALID_PURPOSE):
        "issue it with the extended key usage serverAuth, from a CA that may issue that"
      case .verification(X509_V_ERR_PERMITTED_VIOLATION),
        .verification(X509_V_ERR_EXCLUDED_VIOLATION):
        "issue it only for names that its CA's name constraints allow"
      case .verification(X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION):
        "issue it without that extension, or do not mark the extension as critical"
      case .verification: "have the CA correct that certificate; `openssl verify` shows more"
      }
    }
  }

  /// OpenSSL's default limit for a peer's Certificate message, `SSL_MAX_CERT_LIST_DEFAULT`.
  private static let messageBytesMax = 100 << 10

  /// Everything that is wrong with the chain, the rejections included.
  package private(set) var warnings: [TLSWarning] = []
  package private(set) var rejections: [Rejection] = []

  private let chain: CertificateChain
  private let file: String
  private let path: CertificationPath
  private let roots: KnownRoots
  private let now: Int64

  /// - Parameters:
  ///   - file: where the chain is from, for messages.
  ///   - previous: the chain that this one replaces.
  ///   - now: Unix time.
  init(
    _ chain: CertificateChain, file: String, replacing previous: CertificateChain?,
    roots: KnownRoots, now: Int64
  ) {
    self.chain = chain
    self.file = file
    self.roots = roots
    self.now = now
    path = CertificationPath(in: chain, at: now)
    checkSize()
    checkLinks(since: previous)
    checkDates()
    let go = GoVerdict(chain, at: now)
    // Go's faults come first, because they explain an invalid certificate better than OpenSSL.
    reject(go.fileFaults)
    verify()
    let clientsPath = pathOfClients(go)
    let knownRoot = clientsPath.top.isSelfSigned ? [clientsPath.top] : []
    reject(go.pathFaults(to: knownRoot + (roots.authorities?.certificates ?? [])))
    if rejections.isEmpty { verify(strictly: clientsPath) }
    checkWhatOpenSSLAccepts()
    if let previous { checkSystemTrust(since: previous) }
    // A lost name gets only a warning here, because the operator may have dropped it on purpose.
    let lost = previous.map { chain.leaf.namesLost(since: $0.leaf) } ?? []
    if !lost.isEmpty { warnings.append(.lostNames(path: file, names: lost.map(\.description))) }
  }

  private mutating func reject(_ cause: Rejection.Cause, _ warning: TLSWarning) {
    warnings.append(warning)
    rejections.append(Rejection(cause: cause, warning: warning))
  }

  private mutating func reject(_ faults: [GoVerdict.Fault]) {
    for fault in faults {
      reject(
        .go(fault.rule, isLeaf: fault.certificate.isSame(as: chain.leaf)),
        .rejectedByGo(path: file, subject: fault.certificate.facts.subject, rule: fault.rule))
    }
  }

  private var reachesKnownRoot: Bool { roots.verify(chain, at: now) != nil }

  /// The path that clients probably use: the one that OpenSSL builds to a known root, or else the
  /// file's own. Clients take the first valid issuer that they are sent, and stop at the first root
  /// that they know.
  private func pathOfClients(_ go: GoVerdict) -> CertificationPath {
    guard needsKnownRoots(go), let verified = roots.verify(chain, at: now) else { return path }
    return CertificationPath(verified: verified)
  }

  /// Whether the path to a root that this host trusts could give another verdict than the file's
  /// own path. If not, `pathOfClients` avoids the slow reading of the system's CAs.
  private func needsKnownRoots(_ go: GoVerdict) -> Bool {
    // If the file lacks the leaf's issuer, only this host's CAs can supply it. OpenSSL's strict
    // checks and Go's comparison of issuer names both need that issuer.
    let isLeafAlone = path.certificates.count == 1 && !path.top.isSelfSigned
    // If the file has two certificates of one CA, OpenSSL's clients take the first, even if its
    // signature is weak. `path` may have the second certificate instead, so check the signatures of
    // the whole file.
    let hasOddSignature = chain.certificates.contains {
      !$0.isSelfSigned && CertificateFields($0)?.hasAllowedSignature == false
    }
    return isLeafAlone || hasOddSignature || !go.pathFaults(to: []).isEmpty
      || path.verificationError(isStrict: true) != nil
  }

  private mutating func checkSize() {
    // In TLS 1.3, the message has 4 bytes of its own, and 5 for each certificate (RFC 8446 §4.4.2).
    let bytes = chain.sent(at: now).certificates.reduce(4) { $0 + $1.der.count + 5 }
    if bytes > Self.messageBytesMax { reject(.tooLarge, .chainTooLarge(path: file, bytes: bytes)) }
  }

  private mutating func verify() {
    guard let error = path.verificationError() else { return }
    let subject = error.subject ?? chain.leaf.facts.subject
    reject(.verification(error.code), .unverified(path: file, subject: subject, reason: "\(error)"))
  }

  private mutating func verify(strictly path: CertificationPath) {
    guard let error = path.verificationError(isStrict: true) else { return }
    let subject = error.subject ?? chain.leaf.facts.subject
    warnings.append(.notStrictlyValid(path: file, subject: subject, reason: "\(error)"))
  }

  /// Rejects the chain if the system's CAs verify `previous`, but the new chain reaches no root
  /// that this host trusts. Call this last, because any other rejection explains the failure
  /// better.
  private mutating func checkSystemTrust(since previous: CertificateChain) {
    // A renewal's path usually ends at the same certificate as before. Test that first, to avoid
    // reading the system's CAs.
    guard rejections.isEmpty, !path.top.isSame(as: CertificationPath(in: previous, at: now).top),
      roots.systemOnly.verify(previous, at: now) != nil, !reachesKnownRoot
    else { return }
    reject(.lostSystemTrust, .lostSystemTrust(path: file, issuer: path.top.facts.issuer))
  }

  private mutating func checkLinks(since previous: CertificateChain?) {
    let severalLeaves = chain.severalLeaves(path: file)
    if let severalLeaves { warnings.append(severalLeaves) }
    if let previous, hasLostLink(since: previous) || hasWrongIntermediate(since: previous),
      !reachesKnownRoot
    {
      let top = path.top.facts
      if path.top.isSelfSigned, hasLostLink(since: previous) {
        reject(.lostCrossCertificate, .lostCrossCertificate(path: file, root: top.subject))
      } else {
        reject(
          .missingIntermediate, .missingIssuer(path: file, subject: top.subject, issuer: top.issuer)
        )
      }
    } else if severalLeaves == nil, let warning = chain.brokenLink(path: file) {
      // A file with several leaves gets no warning about its order, which is always broken.
      warnings.append(warning)
    }
  }

  private func hasLostLink(since previous: CertificateChain) -> Bool {
    // Whether `chain` has a valid intermediate or cross-certificate that would extend the new path
    // beyond its last certificate.
    func hasLinkAboveTop(_ chain: CertificateChain) -> Bool {
      chain.issuers(of: path.top).contains { !$0.isSelfSigned && $0.isValid(at: now) }
    }
    return hasLinkAboveTop(previous) && !hasLinkAboveTop(chain)
  }

  /// Whether a leaf from a new CA comes with the wrong intermediate, such as the old CA's. That is
  /// assumed if the new chain has an intermediate, but neither chain has the new leaf's issuer.
  /// False if the previous chain lacked the previous leaf's issuer too.
  private func hasWrongIntermediate(since previous: CertificateChain) -> Bool {
    let isIssuerUnknown = [chain, previous].allSatisfy { $0.issuers(of: chain.leaf).isEmpty }
    let hasIntermediate = chain.certificates.dropFirst().contains { !$0.isSelfSigned }
    let wasComplete = !previous.issuers(of: previous.leaf).isEmpty
    return isIssuerUnknown && hasIntermediate && wasComplete
  }

  /// Rejects the chain if the leaf, or the intermediate that signed it, is expired or not valid
  /// yet. Any other certificate gets only a warning, because clients may not need it. Even a higher
  /// issuer may be just an obsolete cross-certificate.
  private mutating func checkDates() {
    let needed = chain.neededByClients(at: now, roots: roots)
    for certificate in chain.certificates {
      guard let warning = certificate.facts.invalidity(at: now, path: file) else { continue }
      if certificate === chain.leaf {
        reject(.leafValidity, warning)
      } else if !needed.contains(where: certificate.isSame) {
        warnings.append(.invalidSpare(path: file, subject: certificate.facts.subject))
      } else if path.top === chain.leaf, !certificate.isSelfSigned {
        reject(.intermediateValidity, warning)
      } else {
        warnings.append(warning)
      }
    }
  }

  private mutating func checkWhatOpenSSLAccepts() {
    let leaf = chain.leaf
    if leaf.hostNames.isEmpty, !leaf.hasInvalidExtension {
      reject(.noSubjectAlternativeName, .noSubjectAlternativeName(path: file))
    }
    if leaf.isSelfSigned, !leaf.hasSigned(leaf) {
      warnings.append(.looksSelfSigned(path: file, subject: leaf.facts.subject))
    }
    var traits: [String] = []
    if !leaf.maySign, !leaf.hasInvalidExtension {
      traits.append("no digitalSignature in the leaf's key usage")
    }
    // GnuTLS's clients, such as Debian's wget, enforce Must-Staple.
    if CertificateFields(leaf)?.mustStaple == true {
      traits.append("OCSP Must-Staple, since the redirector never staples")
    }
    if path.certificates.contains(where: \.facts.issuer.isEmpty) {
      traits.append("an empty issuer name")
    }
    warnings += traits.map { .rejectedBySome(path: file, trait: $0) }
  }
}
