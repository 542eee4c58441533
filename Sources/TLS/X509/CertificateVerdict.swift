import COpenSSL

/// What clients will make of a server's chain. The start, the reload, the checks and the status page
/// all use this one verdict.
///
/// The clients' trust anchors are unknown here. So OpenSSL verifies the path as far as the file has
/// it, and that path must not have lost a link, or the system's trust, that the previous chain had.
package struct CertificateVerdict: Sendable {
  /// A reason for which clients are known to reject a chain.
  package struct Rejection: Equatable, Sendable {
    package enum Cause: Equatable, Sendable {
      case leafValidity, intermediateValidity, missingIntermediate
      case explicitCurve, unsupportedKey, noSubjectAlternativeName
      case weakLeafSignature, weakIntermediateSignature
      /// Only as a replacement: the system's CAs verify the previous chain, but not this one.
      case lostSystemTrust
      /// Only as a replacement: the file has its root, but no longer that root's cross-certificate.
      case lostCrossCertificate
      /// With OpenSSL's `X509_V_ERR_…`.
      case verification(Int32)
      /// Only as a replacement: it has none of the names that clients use.
      case otherNames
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
      case .explicitCurve: "issue a certificate for a key with a named curve, such as P-256"
      case .unsupportedKey: "issue a certificate for an RSA or a P-256 key"
      case .weakLeafSignature: "have the CA sign the certificate with SHA-256"
      case .weakIntermediateSignature: "use an intermediate that is signed with SHA-256"
      case .lostSystemTrust:
        "use the full chain, such as fullchain.pem. If your clients trust its root, add that to "
          + "--vault-cacert, or install the pair with --force and restart"
      case .noSubjectAlternativeName: "issue it with each name that clients use as a DNS SAN"
      case .otherNames: "it is no renewal; if the names have changed, restart to serve it"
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
    checkLinks(since: previous)
    checkDates()
    let clientsPath = pathOfClients()
    verify(strictly: clientsPath)
    checkIssuerNames(on: clientsPath)
    checkKeys()
    checkSignatures(on: clientsPath)
    checkWhatOpenSSLAccepts()
    if let previous { checkSystemTrust(since: previous) }
    // A name may have been dropped on purpose, so this is no rejection.
    let lost = previous.map { chain.leaf.namesLost(since: $0.leaf) } ?? []
    if !lost.isEmpty { warnings.append(.lostNames(path: file, names: lost.map(\.description))) }
  }

  private mutating func reject(_ cause: Rejection.Cause, _ warning: TLSWarning) {
    warnings.append(warning)
    rejections.append(Rejection(cause: cause, warning: warning))
  }

  private var reachesKnownRoot: Bool { roots.verify(chain, at: now) != nil }

  /// Clients stop at the first root that they know, and take the first valid issuer that they are
  /// sent. So this is the path that OpenSSL builds to a known root, or else the file's own path.
  private func pathOfClients() -> CertificationPath {
    guard needsKnownRoots, let verified = roots.verify(chain, at: now) else { return path }
    return CertificationPath(verified: verified)
  }

  /// Reading the system's CAs is slow, and would not change the verdict on an ordinary chain.
  private var needsKnownRoots: Bool {
    // OpenSSL's strict checks and a comparison of names need a path of two or more.
    let isLeafAlone = path.certificates.count == 1 && !path.top.isSelfSigned
    let hasWeakSignature = chain.certificates.contains { $0.hasWeakSignature && !$0.isSelfSigned }
    return isLeafAlone || hasWeakSignature || path.verificationError(isStrict: true) != nil
  }

  private mutating func verify(strictly strictPath: CertificationPath) {
    func subject(of error: VerificationError) -> String {
      error.subject ?? chain.leaf.facts.subject
    }
    if let error = path.verificationError() {
      reject(
        .verification(error.code),
        .unverified(path: file, subject: subject(of: error), reason: "\(error)"))
    } else if let error = strictPath.verificationError(isStrict: true) {
      warnings.append(
        .notStrictlyValid(path: file, subject: subject(of: error), reason: "\(error)"))
    }
  }

  private mutating func checkIssuerNames(on path: CertificationPath) {
    if chain.leaf.isSelfSigned, !chain.leaf.hasSigned(chain.leaf) {
      warnings.append(.looksSelfSigned(path: file, subject: chain.leaf.facts.subject))
    }
    for (child, issuer) in zip(path.certificates, path.certificates.dropFirst()) {
      // Go may choose another certificate of the same CA.
      let issuers = [issuer] + chain.issuers(of: child).filter { $0.isValid(at: now) }
      if issuers.contains(where: { $0.isNamedExactly(by: child) }) { continue }
      warnings.append(.issuerNameEncoding(path: file, subject: child.facts.subject))
    }
  }

  /// Call it last: any other rejection explains better why a chain is not verified.
  private mutating func checkSystemTrust(since previous: CertificateChain) {
    // The usual renewal ends in the same certificate, which saves reading the system's CAs.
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
      // A second leaf always breaks the order, so that says nothing about the rest.
      warnings.append(warning)
    }
  }

  private func hasLostLink(since previous: CertificateChain) -> Bool {
    // Above a root, that is a cross-certificate.
    func hasLinkAboveTop(_ chain: CertificateChain) -> Bool {
      chain.issuers(of: path.top).contains { !$0.isSelfSigned && $0.isValid(at: now) }
    }
    return hasLinkAboveTop(previous) && !hasLinkAboveTop(chain)
  }

  /// The leaf's issuer is new. An intermediate in the file shows that one is needed, but it has not
  /// signed the leaf.
  private func hasWrongIntermediate(since previous: CertificateChain) -> Bool {
    let isIssuerUnknown = [chain, previous].allSatisfy { $0.issuers(of: chain.leaf).isEmpty }
    let hasIntermediate = chain.certificates.dropFirst().contains { !$0.isSelfSigned }
    let wasComplete = !previous.issuers(of: previous.leaf).isEmpty
    return isIssuerUnknown && hasIntermediate && wasComplete
  }

  /// An invalid issuer further up may be a cross-certificate that clients no longer need. That of
  /// the leaf itself almost never is.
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

  /// Go parses every certificate that it is sent, also a spare one.
  private mutating func checkKeys() {
    for certificate in chain.certificates {
      let facts = certificate.facts
      if certificate.hasExplicitCurve {
        reject(.explicitCurve, .explicitCurve(path: file, subject: facts.subject))
        continue
      }
      switch KeySupport(key: facts.key) {
      case .all: break
      case .none where certificate === chain.leaf:
        reject(.unsupportedKey, .unsupportedKey(path: file, key: facts.key))
      case .some, .none:
        warnings.append(.uncommonKey(path: file, subject: facts.subject, key: facts.key))
      }
    }
  }

  /// A newer OpenSSL serves a chain whatever its signatures are (openssl PR 31271). Clients do not
  /// check a root's signature, and a certificate above the leaf's issuer may be a cross-certificate
  /// of their root.
  private mutating func checkSignatures(on path: CertificationPath) {
    if path.certificates.contains(where: { $0.isSignedWithSHA224 && !$0.isSelfSigned }) {
      warnings.append(.rejectedBySome(path: file, trait: "a SHA-224 signature"))
    }
    for (depth, certificate) in path.certificates.enumerated() {
      guard certificate.hasWeakSignature, !certificate.isSelfSigned else { continue }
      let subject = certificate.facts.subject
      switch depth {
      case 0: reject(.weakLeafSignature, .weakSignature(path: file, subject: subject))
      case 1: reject(.weakIntermediateSignature, .weakSignature(path: file, subject: subject))
      default: warnings.append(.weakSignatureAboveIssuer(path: file, subject: subject))
      }
    }
  }

  private mutating func checkWhatOpenSSLAccepts() {
    let leaf = chain.leaf
    if leaf.hostNames.isEmpty {
      reject(.noSubjectAlternativeName, .noSubjectAlternativeName(path: file))
    }
    for certificate in chain.certificates where certificate.hasNegativeSerial {
      warnings.append(.negativeSerial(path: file, subject: certificate.facts.subject))
    }
    var traits: [String] = []
    if !leaf.maySign { traits.append("no digitalSignature in the leaf's key usage") }
    if path.certificates.contains(where: \.facts.issuer.isEmpty) {
      traits.append("an empty issuer name")
    }
    warnings += traits.map { .rejectedBySome(path: file, trait: $0) }
  }
}
