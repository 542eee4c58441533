import COpenSSL

/// One certificate of a path, with the tests of `GoRule` that concern its neighbours.
struct PathStep {
  /// The leaf first.
  let path: [(certificate: Certificate, fields: CertificateFields)]
  /// Otherwise clients need a further certificate, which this host does not know.
  let isTopTrusted: Bool
  let depth: Int

  var fields: CertificateFields { path[depth].fields }
  var isLeaf: Bool { depth == 0 }
  /// Clients do not check an anchor's signature.
  var isAnchor: Bool { isTopTrusted && depth == path.count - 1 }
  private var issuers: [CertificateFields] { path[(depth + 1)...].map(\.fields) }

  /// OpenSSL ignores string types, case and repeated spaces.
  var misnamesIssuer: Bool {
    issuers.first.map { $0.subject.bytes != fields.issuer.bytes } ?? false
  }

  /// OpenSSL is content with a root's key usage. Both accept a root that is older than extensions.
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

  /// RFC 5280 §6.1, which OpenSSL's clients leave out. It is a fault of the leaf.
  var lacksRequiredPolicy: Bool {
    guard isLeaf, path.contains(where: { $0.fields[NID_policy_constraints] != nil }) else {
      return false
    }
    var certificates = path.map(\.certificate)
    // The last one is taken for the trust anchor, whose constraints do not count.
    if let top = certificates.last, !isTopTrusted { certificates.append(top) }
    guard let stack = CertificateStack(certificates) else { return false }
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    // The stack outlives the call, which keeps nothing.
    return withExtendedLifetime(stack) { unsafe copenssl_lacks_required_policy(stack.pointer) == 1 }
  }
}
