/// A certificate in a node's chain, recorded to warn of its expiry. Probes of the node will fail
/// once it expires, but this record itself affects neither the target nor health checks. Times are
/// in Unix time.
package struct NodeCertificate: Hashable, Sendable {
  /// The raw value is the label in metrics.
  package enum Role: String, CaseIterable, Sendable {
    case leaf
    case authority = "ca"
  }

  package enum Stage: Comparable, Sendable {
    case farOff, warning, critical
  }

  package let role: Role
  /// In RFC 2253 form.
  package let subject: String
  package let commonName: String
  package let serial: String
  package let notBefore: Int64
  package let notAfter: Int64

  package init(
    role: Role, subject: String, commonName: String, serial: String, notBefore: Int64,
    notAfter: Int64
  ) {
    self.role = role
    self.subject = subject
    self.commonName = commonName
    self.serial = serial
    self.notBefore = notBefore
    self.notAfter = notAfter
  }

  package var lifetimeSeconds: Int64 { notAfter - notBefore }

  /// How urgent the expiry is. Vault Agent may renew a certificate as late as at 95 % of its
  /// lifetime, so earlier thresholds would cause false alarms. The alert
  /// `VaultRedirectorNodeCertificateExpires` has the same thresholds.
  package func stage(at now: Int64) -> Stage {
    let left = notAfter - now
    if left <= min(lifetimeSeconds / 100, 7 * 86_400) { return .critical }
    if left <= min(lifetimeSeconds * 4 / 100, 60 * 86_400) { return .warning }
    return .farOff
  }
}
