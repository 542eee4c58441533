/// What clients will make of a server's chain. The start, the reload, the checks and the status page
/// all use this one verdict.
///
/// The clients' trust anchors are unknown here, so a chain that might work is never rejected: a leaf
/// without its issuer may come straight from a private root.
package struct CertificateVerdict: Sendable {
  /// A reason for which clients are known to reject a chain.
  package struct Rejection: Equatable, Sendable {
    package enum Cause: Sendable {
      case leafValidity, intermediateValidity, missingIntermediate
      case explicitCurve, noSubjectAlternativeName, notForServers
    }

    package let cause: Cause
    package let warning: TLSWarning

    package var remedy: String {
      switch cause {
      case .leafValidity: "issue a new certificate, or correct this host's clock"
      case .intermediateValidity: "put the CA's current intermediate into the chain's file"
      case .missingIntermediate: "use the full chain, with the intermediate that signed the leaf"
      case .explicitCurve: "issue a certificate for a key with a named curve, such as P-256"
      case .noSubjectAlternativeName: "issue it with each name that clients use as a DNS SAN"
      case .notForServers: "issue it with the extended key usage serverAuth"
      }
    }
  }

  /// Everything that is wrong with the chain, the rejections included.
  package private(set) var warnings: [TLSWarning] = []
  package private(set) var rejections: [Rejection] = []
  /// The rejections that make the previous chain the better one to serve.
  private(set) var regressions: [Rejection] = []

  private let chain: CertificateChain
  private let path: String

  /// - Parameters:
  ///   - previous: the chain that this one replaces.
  ///   - now: Unix time.
  init(_ chain: CertificateChain, path: String, replacing previous: CertificateChain?, now: Int64) {
    self.chain = chain
    self.path = path
    checkIssuer(replacing: previous)
    checkValidity(at: now)
    checkContents()
    guard let previous else { return }
    checkNames(of: previous.leaf)

    let previousVerdict = CertificateVerdict(previous, path: path, replacing: nil, now: now)
    let previousCauses = previousVerdict.rejections.map(\.cause)
    // No client accepts an expired leaf, so nothing is worse than keeping it.
    if previousCauses.contains(.leafValidity) { return }
    regressions = rejections.filter { !previousCauses.contains($0.cause) }
  }

  private mutating func reject(_ cause: Rejection.Cause, _ warning: TLSWarning) {
    warnings.append(warning)
    rejections.append(Rejection(cause: cause, warning: warning))
  }

  private mutating func checkIssuer(replacing previous: CertificateChain?) {
    if let previous, hasLostIntermediate(since: previous) {
      let leaf = chain.leaf.facts
      reject(
        .missingIntermediate, .missingIssuer(path: path, subject: leaf.subject, issuer: leaf.issuer)
      )
    } else if let warning = chain.brokenLink(path: path) {
      warnings.append(warning)
    }
  }

  private func hasLostIntermediate(since previous: CertificateChain) -> Bool {
    guard chain.issuers(of: chain.leaf).isEmpty else { return false }
    let knownIssuers = previous.issuers(of: chain.leaf)
    if !knownIssuers.isEmpty { return !knownIssuers.contains(where: \.isSelfSigned) }
    // The issuer is new. An intermediate in the file shows that one is needed, but it is wrong.
    let hasOtherIntermediate = chain.certificates.dropFirst().contains { !$0.isSelfSigned }
    let wasComplete = !previous.issuers(of: previous.leaf).isEmpty
    return hasOtherIntermediate && wasComplete
  }

  /// Clients ignore an expired root or cross-certificate if they have another path, so only the
  /// leaf and its intermediate count.
  private mutating func checkValidity(at now: Int64) {
    let issuers = chain.issuers(of: chain.leaf)
    let hasUsableIssuer = issuers.contains { issuer in
      issuer.isSelfSigned || issuer.facts.invalidity(at: now, path: path) == nil
    }
    for certificate in chain.certificates {
      guard let warning = certificate.facts.invalidity(at: now, path: path) else { continue }
      if certificate === chain.leaf {
        reject(.leafValidity, warning)
      } else if !hasUsableIssuer, certificate.hasSigned(chain.leaf) {
        reject(.intermediateValidity, warning)
      } else {
        warnings.append(warning)
      }
    }
  }

  private mutating func checkContents() {
    for certificate in chain.certificates where certificate.hasExplicitCurve {
      reject(.explicitCurve, .explicitCurve(path: path, subject: certificate.facts.subject))
    }
    if !chain.leaf.hasAlternativeNames {
      reject(.noSubjectAlternativeName, .noSubjectAlternativeName(path: path))
    }
    if !chain.leaf.isForServers {
      reject(.notForServers, .notForServers(path: path))
    }
  }

  /// A name may have been dropped on purpose, so this is no rejection.
  private mutating func checkNames(of previousLeaf: Certificate) {
    let names = Set(chain.leaf.hostNames)
    let lost = previousLeaf.hostNames.filter { name in
      let wildcard = "*" + name.drop { $0 != "." }
      return !names.contains(name) && !names.contains(wildcard)
    }
    if !lost.isEmpty { warnings.append(.lostNames(path: path, names: lost)) }
  }
}
