/// The rules of `GoRule` that a chain breaks.
struct GoVerdict {
  struct Fault {
    let rule: GoRule
    let certificate: Certificate
  }

  /// Limits the search for paths. Go also gives up after 100 signature checks.
  private static let stepsMax = 100

  /// The faults that Go finds when it parses the certificates that the server sends.
  let fileFaults: [Fault]
  private let chain: CertificateChain
  private let now: Int64

  /// - Parameter now: Unix time.
  init(_ chain: CertificateChain, at now: Int64) {
    self.chain = chain
    self.now = now
    fileFaults = chain.sent(at: now).certificates.flatMap(Self.parse)
  }

  /// The faults of the best path from the leaf, because Go accepts a chain if any path is valid.
  ///
  /// - Parameter anchors: what clients trust, as far as this host knows. Go ends a path at any such
  ///   certificate, even an intermediate.
  func pathFaults(to anchors: [Certificate]) -> [Fault] {
    let valid = anchors.filter { $0.isValid(at: now) }
    return paths(to: valid).map { faults(on: $0, anchors: valid) }.min { $0.count < $1.count } ?? []
  }

  private static func parse(_ certificate: Certificate) -> [Fault] {
    guard let fields = CertificateFields(certificate) else {
      return [Fault(rule: .encoding, certificate: certificate)]
    }
    return GoRule.allCases.compactMap { rule in
      guard case .file(let isBroken) = rule.definition.scope, isBroken(fields) else { return nil }
      return Fault(rule: rule, certificate: certificate)
    }
  }

  /// The possible paths from the leaf. Each ends at an anchor, a root, or a certificate whose
  /// issuer is in neither the file nor `anchors`.
  private func paths(to anchors: [Certificate]) -> [[Certificate]] {
    let candidates = anchors + chain.certificates.filter { $0.isValid(at: now) }
    var complete: [[Certificate]] = []
    var open = [[chain.leaf]]
    for _ in 0..<Self.stepsMax {
      guard let path = open.popLast(), let top = path.last else { break }
      let issuers = candidates.filter { issuer in
        !top.isSelfSigned && !path.contains(where: issuer.isSame) && issuer.hasSigned(top)
      }
      if issuers.isEmpty || anchors.contains(where: top.isSame) { complete.append(path) }
      open += issuers.reversed().map { path + [$0] }
    }
    return complete
  }

  private func faults(on certificates: [Certificate], anchors: [Certificate]) -> [Fault] {
    guard let top = certificates.last else { return [] }
    let isTopTrusted = top.isSelfSigned || anchors.contains(where: top.isSame)
    let path = certificates.compactMap { one in CertificateFields(one).map { (one, $0) } }
    var faults: [Fault] = []
    for depth in path.indices where path.count == certificates.count {
      for rule in GoRule.allCases {
        guard case .path(let isBroken) = rule.definition.scope,
          isBroken(PathStep(path: path, isTopTrusted: isTopTrusted, depth: depth))
        else { continue }
        faults.append(Fault(rule: rule, certificate: certificates[depth]))
      }
    }
    // The path's last certificate may be a trusted root that the server does not send. If Go cannot
    // parse that root, Go does not trust it, so the root's parsing faults count too. Omit the key
    // size, which Go limits only in certificates that the server sends.
    if fileFaults.contains(where: { $0.certificate.isSame(as: top) }) { return faults }
    return faults + Self.parse(top).filter { $0.rule != .keySize }
  }
}
