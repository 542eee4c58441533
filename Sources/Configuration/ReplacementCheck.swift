import Sys
import TLS

/// `--check-replacement`: whether the configured certificate can replace the one that is live.
struct ReplacementCheck {
  private(set) var lines: [String] = []
  private(set) var exitCode = ExitCode.success

  init(_ options: TLSOptions, livePath: String) throws(StartupError) {
    guard let tls = try options.configuration() else {
      throw .usage("--check-replacement", "needs --cert-path, with the new certificate")
    }
    do {
      let context = try tls.load(tickets: TicketKeyRing())
      for verdict in try context.verdicts(replacing: livePath, at: WallClock.now()) {
        report(verdict)
      }
    } catch {
      report(error, in: tls)
    }
    if exitCode == .success { lines.append("the certificate can replace the live one") }
  }

  private mutating func report(_ verdict: CertificateVerdict) {
    for warning in verdict.warnings {
      if let rejection = verdict.rejections.first(where: { $0.warning == warning }) {
        lines.append("error: \(warning); \(rejection.remedy)")
        exitCode = .unavailable
      } else if case .lostNames = warning {
        lines.append("error: \(warning)")
        if exitCode == .success { exitCode = .lostName }
      } else {
        lines.append("warning: \(warning)")
      }
    }
  }

  private mutating func report(_ error: TLSError, in tls: TLSConfiguration) {
    var line = "error: \(error)"
    if case .keyMismatch = error { line += "; use the key that this certificate was issued for" }
    lines.append(line)
    exitCode = StartupError(tls: error, in: tls).exitCode
  }
}
