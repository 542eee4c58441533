import Sys
import TLS
import Telemetry

/// Warns before certificates and CRLs expire, and again at their expiry.
struct ExpiryWarnings {
  /// How near each certificate or CRL was to its expiry at the last check.
  private var warnedStages: [Expiring: ExpiryStage] = [:]

  /// Logs one line when a third of a lifetime is left, one when a sixth is left, and one at the
  /// end. If the clock is set back, each warning is logged again when it becomes due.
  ///
  /// - Parameter now: Unix time.
  mutating func warn(of expiring: [Expiring], at now: Int64, in log: Log) {
    var stages: [Expiring: ExpiryStage] = [:]
    for one in Set(expiring) {
      let stage = one.stage(at: now)
      stages[one] = stage
      if stage > warnedStages[one] ?? .farOff { log.warning(one, stage) }
    }
    warnedStages = stages
  }
}

extension Log {
  fileprivate func warning(_ one: Expiring, _ stage: ExpiryStage) {
    let hasExpired = stage == .ended
    let end = "\(WallClock.text(one.end))"
    switch one {
    case .certificate(let role, let path, let facts):
      warning(
        hasExpired ? .certificateExpired : .certificateExpiring,
        hasExpired ? "certificate has expired" : "certificate expires soon",
        metadata: [
          "role": "\(role.rawValue)", "subject": "\(facts.subject)", "serial": "\(facts.serial)",
          "expires": "\(end)", "file": "\(path)",
        ])
    case .serverAuthority(let option, let path, let facts):
      var metadata: Metadata = [
        "role": "\(Expiring.Role.serverAuthority.rawValue)", "subject": "\(facts.subject)",
        "serial": "\(facts.serial)", "expires": "\(end)", "option": "\(option)",
      ]
      if let path { metadata["file"] = "\(path)" }
      warning(
        hasExpired ? .certificateExpired : .certificateExpiring,
        hasExpired
          ? "the longest-lived CA in \(option) has expired: add its successor"
          : "the longest-lived CA in \(option) expires soon: add its successor", metadata: metadata)
    case .revocationList(let path, let issuer, _, _):
      warning(
        hasExpired ? .crlExpired : .crlExpiring,
        hasExpired
          ? "revocation list has expired: without another one, its issuer's clients are rejected"
          : "revocation list expires soon",
        metadata: ["issuer": "\(issuer)", "expires": "\(end)", "file": "\(path)"])
    }
  }
}
