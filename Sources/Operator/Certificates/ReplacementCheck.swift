package import Configuration
import Sys
package import TLS

package func printReplacementCheck(
  _ tls: TLSConfiguration, livePath: String
) throws(CommandError) -> ExitCode {
  let check = ReplacementCheck(in: tls) { () throws(TLSError) in
    try tls.load(tickets: TicketKeyRing()).replacements(of: livePath, at: WallClock.now())
  }
  let lines = check.lines() + check.approval(for: livePath) + ["renewal: \(check.action.rawValue)"]
  try Console.print(lines.joined(separator: "\n") + "\n")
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

  private var problems: [(isError: Bool, text: String)] = []
  private(set) var exitCode = ExitCode.success
  private var actions: Set<Action> = []
  /// Nil without a live certificate, or if the new pair cannot be loaded.
  private(set) var succession: Succession?

  fileprivate init(in tls: TLSConfiguration, _ compare: () throws(TLSError) -> [Replacement]) {
    do {
      for replacement in try compare() {
        report(replacement.verdict)
        report(replacement.renewal)
        succession = replacement.succession
        if replacement.verdict.rejections.isEmpty { reportAuthority() }
      }
    } catch {
      report(error, in: tls)
      actions.insert(.refuse)
    }
  }

  /// - Parameter live: nil if there is no such file.
  init(
    chain: NamedBytes, key: NamedBytes, replacing live: [UInt8]?, policy: TLSPolicy,
    knownRoots: ServerAuthorities?, at now: Int64 = WallClock.now()
  ) {
    let tls = TLSConfiguration(credentials: [.init(certificate: chain.name, key: key.name)])
    self.init(in: tls) { () throws(TLSError) in
      [
        try Replacement(
          chain: chain, key: key, replacing: live, policy: policy, knownRoots: knownRoots,
          at: now)
      ]
    }
  }

  /// - Parameter isOverridden: the pair is installed despite its errors, so they are warnings.
  func lines(isOverridden: Bool = false) -> [String] {
    problems.map { "\($0.isError && !isOverridden ? "error" : "warning"): \($0.text)" }
  }

  var errors: [String] { problems.filter(\.isError).map(\.text) }

  /// One line if the pair has no error, and otherwise none.
  ///
  /// - Parameter liveFiles: where the live pair was looked for.
  func approval(for liveFiles: String) -> [String] {
    guard exitCode == .success else { return [] }
    if succession != nil { return ["the certificate can replace the live one"] }
    return ["the certificate is usable; \(redacted(liveFiles)) had no pair to compare it with"]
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
        problems.append((isError: true, "\(warning); \(rejection.remedy)"))
        exitCode = .unavailable
      } else if case .lostNames = warning {
        problems.append((isError: true, "\(warning)"))
        if exitCode == .success { exitCode = .lostName }
      } else {
        problems.append((isError: false, "\(warning)"))
      }
    }
  }

  /// Only for a person. A renewal from a new CA must not let the live certificate expire.
  private mutating func reportAuthority() {
    guard let objection = succession?.authorityObjection else { return }
    let remedy = "if your clients trust it, add its root to --vault-cacert, or install with --force"
    problems.append((isError: true, "the certificate is \(objection); \(remedy)"))
    exitCode = .unavailable
  }

  private mutating func report(_ error: TLSError, in tls: TLSConfiguration) {
    var line = "\(error)"
    if case .keyMismatch(_, _, _, hasNoLeaf: false) = error {
      line += "; use the key that this certificate was issued for"
    }
    problems.append((isError: true, line))
    exitCode = CommandError(tls: error, in: tls).exitCode
  }
}

extension Succession {
  /// Why clients are unlikely to trust the new chain; nil if nothing suggests that.
  var authorityObjection: String? {
    unknownAuthority.map { name in
      "from another CA, `\(name)`, whose root is neither the system's nor in --vault-cacert"
    }
  }
}
