import Configuration
import Sys
import TLS

/// The listener's own certificates, and the other TLS files.
struct CertificateCheck: DiagnosticCheck {
  let tls: TLSConfiguration?
  /// Unix time.
  let now: Int64

  private let name = "certificate"

  func run() -> [CheckResult] {
    guard let tls else { return [.ok(name, "none, the port speaks plain HTTP")] }
    let context: TLSContext
    do {
      context = try tls.load(tickets: TicketKeyRing())
    } catch {
      return Set(([error] + tls.fileErrors).map { "\(StartupError(tls: $0, in: tls))" }).sorted()
        .map { .fail(name, $0, remedy: "correct the file or the option") }
    }
    let problems = context.warnings(at: now).map { result(of: $0, leaves: context.facts) }
    if problems.contains(where: { $0.status == .fail }) { return problems }
    return problems
      + context.expiring.compactMap { expiring in
        guard case .certificate(let role, _, let facts) = expiring else { return nil }
        let message = "`\(facts.subject)` is valid until \(WallClock.text(facts.notAfter))"
        if expiring.stage(at: now) == .lastSixth { return .warn(name, message, remedy: "renew it") }
        return role == .leaf ? .ok(name, message) : nil
      }
  }

  /// A warning is a failure if every client would reject the leaf.
  private func result(of warning: TLSWarning, leaves: [CertificateFacts]) -> CheckResult {
    let isFatal =
      switch warning {
      case .expired(_, let subject, _), .notYetValid(_, let subject, _):
        leaves.contains { $0.subject == subject }
      case .noSubjectAlternativeName, .notForServers, .explicitCurve: true
      default: false
      }
    return isFatal
      ? .fail(name, "\(warning)", remedy: "issue a new certificate for --cert-path")
      : .warn(name, "\(warning)", remedy: "correct the file or the option")
  }
}
