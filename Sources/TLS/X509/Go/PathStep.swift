import COpenSSL

/// One certificate of a path, with the tests of `GoRule` that concern its neighbours.
struct PathStep {
  /// The whole path, with the leaf first.
  let path: [(certificate: Certificate, fields: CertificateFields)]
  /// Whether the path ends at a root or a trust anchor. If not, clients need a further issuer,
  /// which this host does not know.
  let isTopTrusted: Bool
  let depth: Int

  var fields: CertificateFields { path[depth].fields }
  var isLeaf: Bool { depth == 0 }
  /// Whether this is the path's trust anchor, whose signature clients do not check.
  var isAnchor: Bool { isTopTrusted && depth == path.count - 1 }
  private var issuers: [CertificateFields] { path[(depth + 1)...].map(\.fields) }

  /// Whether the issuer name differs from the CA's subject in any byte. Go compares bytes, whereas
  /// OpenSSL ignores string types, case and repeated spaces.
  var misnamesIssuer: Bool {
    issuers.first.map { $0.subject.bytes != fields.issuer.bytes } ?? false
  }

  /// Whether an issuer lacks `CA:TRUE`. For a root, OpenSSL accepts a key usage instead, but Go
  /// does not. Both accept a root from before X.509 v3, which has no extensions.
  var lacksAuthority: Bool {
    if isLeaf || (isAnchor && fields.version < 3) { return false }
    return fields[NID_basic_constraints]?.child(tagged: DERValue.Tag.boolean)?.content ?? [0] == [0]
  }

  var exceedsPathLength: Bool {
    let limit = fields[NID_basic_constraints]?.child(tagged: DERValue.Tag.integer)?.integer
    return limit.map { depth - 1 > $0 } ?? false
  }

  var hasForbiddenName: Bool {
    guard issuers.flatMap(\.nameConstraints).contains(where: { !$0.isOther }) else { return false }
    let excluded = issuers.flatMap(\.excludedNames)
    return fields.alternativeNames.contains { name in
      !name.canBeConstrained || excluded.contains(where: name.isExcluded)
    }
  }

  /// Whether the path fails the policy check of RFC 5280 §6.1, which OpenSSL's clients skip. The
  /// fault is reported for the leaf only.
  var lacksRequiredPolicy: Bool {
    guard isLeaf, path.contains(where: { $0.fields[NID_policy_constraints] != nil }) else {
      return false
    }
    var certificates = path.map(\.certificate)
    // OpenSSL treats the last certificate as the trust anchor, and ignores its constraints. If that
    // certificate is not an anchor, append it again, so that its constraints apply.
    if let top = certificates.last, !isTopTrusted { certificates.append(top) }
    guard let stack = CertificateStack(certificates) else { return false }
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    // The stack outlives the call, which keeps nothing.
    return withExtendedLifetime(stack) { unsafe copenssl_lacks_required_policy(stack.pointer) == 1 }
  }
}
