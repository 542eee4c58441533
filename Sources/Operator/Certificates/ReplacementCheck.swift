package import Configuration
import Sys
package import TLS

package func printReplacementCheck(
  _ tls: TLSConfiguration, livePath: String
) throws(CommandError) -> ExitCode {
  let check = ReplacementCheck(tls, livePath: livePath)
  try Console.print((check.lines + ["renewal: \(check.action.rawValue)\n"]).joined(separator: "\n"))
  return check.exitCode
}

/// `--check-replacement`: whether the configured certificate can replace the one that is live.
///
/// The exit code is for a person, who can correct any fault. The last line is for scripts that nobody
/// watches, and says what a reload would do.
struct ReplacementCheck {
  /// The raw value is in the last line. With several certificates, the latest case applies.
  enum Action: String, CaseIterable {
    case install, wait, skip, refuse
  }

  private(set) var lines: [String] = []
  private(set) var exitCode = ExitCode.success
  private var actions: Set<Action> = []

  init(_ tls: TLSConfiguration, livePath: String) {
    do {
      let context = try tls.load(tickets: TicketKeyRing())
      for (verdict, renewal) in try context.verdicts(replacing: livePath, at: WallClock.now()) {
        report(verdict)
        report(renewal)
      }
    } catch {
      report(error, in: tls)
      actions.insert(.refuse)
    }
    if exitCode == .success { lines.append("the certificate can replace the live one") }
  }

  var action: Action { Action.allCases.last(where: actions.contains) ?? .refuse }

  private mutating func report(_ renewal: Renewal) {
    switch renewal {
    case .install: actions.insert(.install)
    case .wait: actions.insert(.wait)
    case .skip: actions.insert(.skip)
    case .refuse: actions.insert(.refuse)
    }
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
    exitCode = CommandError(tls: error, in: tls).exitCode
  }
}
