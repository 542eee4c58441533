/// A certificate or a CRL whose expiry makes connections fail. All times are in Unix time.
package enum Expiring: Hashable, Sendable {
  /// The raw value is the label in metrics.
  package enum Role: String, CaseIterable, Sendable {
    case leaf
    /// A certificate that the server sends with the leaf.
    case chain
    case clientAuthority = "client_ca"
    /// The client certificate that is presented to Consul or Vault, or a certificate of its chain.
    case outbound = "shown"
    case serverAuthority = "server_ca"
  }

  case certificate(Role, path: String, CertificateFacts)
  /// Among the CAs that verify Consul or the nodes, the CA that expires last. `option` is the flag
  /// or variable that names these CAs. `path` is nil if the option's value is PEM text.
  case serverAuthority(option: String, path: String?, CertificateFacts)
  /// `issuer` is in RFC 2253 form.
  case revocationList(path: String, issuer: String, lastUpdate: Int64, nextUpdate: Int64)

  /// Nil for a CRL.
  package var certificate: (role: Role, facts: CertificateFacts)? {
    switch self {
    case .certificate(let role, _, let facts): (role, facts)
    case .serverAuthority(_, _, let facts): (.serverAuthority, facts)
    case .revocationList: nil
    }
  }

  /// The first second of validity.
  package var start: Int64 {
    switch self {
    case .certificate(_, _, let facts), .serverAuthority(_, _, let facts): facts.notBefore
    case .revocationList(_, _, let lastUpdate, _): lastUpdate
    }
  }

  /// The last second of validity.
  package var end: Int64 {
    switch self {
    case .certificate(_, _, let facts), .serverAuthority(_, _, let facts): facts.notAfter
    case .revocationList(_, _, _, let nextUpdate): nextUpdate
    }
  }

  package var lifetimeSeconds: Int64 { max(0, end - start) }

  /// The warning stage `lastSixth` begins at most this many days before the expiry. A leaf gets
  /// fewer days, because it is renewed in minutes, whereas replacing a CA takes weeks.
  private var criticalDaysMax: Int64 {
    if case .certificate(.leaf, _, _) = self { 7 } else { 60 }
  }

  package func stage(at now: Int64) -> ExpiryStage {
    let left = end - now
    if left < 0 { return .ended }
    if left <= min(lifetimeSeconds / 6, criticalDaysMax * 86_400) { return .lastSixth }
    return left <= min(lifetimeSeconds / 3, 180 * 86_400) ? .lastThird : .farOff
  }

  /// The warning for `--check-config` if the certificate or CRL has expired at `now`; otherwise
  /// nil.
  func warning(at now: Int64) -> TLSWarning? {
    if stage(at: now) != .ended { return nil }
    return switch self {
    case .certificate(_, let path, let facts):
      .expired(path: path, subject: facts.subject, notAfter: facts.notAfter)
    case .serverAuthority(let option, let path, let facts):
      .expired(path: path ?? option, subject: facts.subject, notAfter: facts.notAfter)
    case .revocationList(let path, let issuer, _, let nextUpdate):
      .revocationListExpired(path: path, issuer: issuer, nextUpdate: nextUpdate)
    }
  }
}

/// How close an expiry is, in the steps at which the log warns. The steps are fractions of the
/// lifetime, because certificates live for years or for hours.
package enum ExpiryStage: Int, Comparable, Sendable, CaseIterable {
  case farOff
  /// At most a third of the lifetime is left, and at most 180 days. An automatic renewal should
  /// have happened by now.
  case lastThird
  /// At most a sixth of the lifetime is left, and at most 60 days (7 days for a leaf).
  case lastSixth
  case ended

  package static func < (left: ExpiryStage, right: ExpiryStage) -> Bool {
    left.rawValue < right.rawValue
  }
}
