import Configuration
import Sys
import TLS

/// Checks that the redirector's own certificates and other TLS files load, that clients would
/// accept the certificates, and when they expire.
struct CertificateCheck: DiagnosticCheck {
  let tls: TLSConfiguration?
  let settings: Settings
  /// The current Unix time.
  let now: Int64

  private let name = "certificate"

  func run() -> [CheckResult] {
    guard let tls else { return [.ok(name, "none, the port speaks plain HTTP")] }
    let context: TLSContext
    do {
      context = try tls.load(tickets: TicketKeyRing())
    } catch {
      let errors = ([error] + tls.fileErrors).map { CommandError(tls: $0, in: tls) }
      return Set(errors.map { "\(settings.explainingJoinedArgument($0))" }).sorted()
        .map { .fail(name, $0, remedy: "fix this before a restart: the service would not start") }
    }
    let rejections = context.rejections(at: now)
    let problems = context.warnings(at: now).map { result(of: $0, rejections) }
    if problems.contains(where: { $0.status == .fail }) { return problems }
    return problems
      + context.expiring.compactMap { expiring in
        guard case .certificate(let role, _, let facts) = expiring else { return nil }
        let message = "`\(facts.subject)` is valid until \(WallClock.text(facts.notAfter))"
        if expiring.stage(at: now) == .lastSixth { return .warn(name, message, remedy: "renew it") }
        return role == .leaf ? .ok(name, message) : nil
      }
  }

  private func result(of warning: TLSWarning, _ rejections: [CertificateVerdict.Rejection])
    -> CheckResult
  {
    if let rejection = rejections.first(where: { $0.warning == warning }) {
      return .fail(name, "\(warning)", remedy: rejection.remedy)
    }
    return .warn(name, "\(warning)", remedy: "the service starts nevertheless; see tls.md")
  }
}
