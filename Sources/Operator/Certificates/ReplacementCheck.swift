package import Configuration
import Sys
package import TLS

/// `--check-replacement`: prints whether the configured certificates can replace the current one,
/// at `currentPath`.
///
/// The exit code is what the install command would return if run by hand. The last line, such as
/// `renewal: install`, is for scripts. It says what the install command would do as a certbot or
/// lego hook, which is more lenient.
package func printReplacementCheck(
  _ tls: TLSConfiguration, currentPath: String, isClientCertificate: Bool
) throws(CommandError) -> ExitCode {
  let replacements = Result { () throws(TLSError) in
    try tls.load(tickets: TicketKeyRing()).replacements(
      of: currentPath, isClientCertificate: isClientCertificate)
  }
  let check = ReplacementCheck(replacements, in: tls, by: .command(isForced: false))
  let actions = ReplacementCheck(replacements, in: tls, by: .hook).actions.map(\.word)
  // With several certificates, report the most severe action.
  let word = ["refuse", "skip", "wait"].first(where: actions.contains) ?? "install"
  let lines = check.lines + check.approval(for: currentPath) + ["renewal: \(word)"]
  try Console.print(lines.joined(separator: "\n") + "\n")
  return check.exitCode
}

/// Turns a `PairDecision` into the lines and the exit code that a command reports.
struct ReplacementCheck {
  private(set) var lines: [String] = []
  /// Success unless `lines` has an error.
  private(set) var exitCode = ExitCode.success
  /// The action for each pair, or a single `reject` if any pair cannot be loaded.
  private(set) var actions: [PairDecision.Action] = []
  private let replacements: Result<[Replacement], TLSError>
  private let tls: TLSConfiguration
  private var hasFault = false

  fileprivate init(
    _ replacements: Result<[Replacement], TLSError>, in tls: TLSConfiguration,
    by caller: PairDecision.Caller
  ) {
    self.replacements = replacements
    self.tls = tls
    do {
      for replacement in try replacements.get() {
        report(PairDecision(replacement, by: caller, at: WallClock.now()))
      }
    } catch {
      lines = ["error: \(error.withRemedy)"]
      exitCode = CommandError(tls: error, in: tls).exitCode
      actions = [.reject]
      hasFault = true
    }
  }

  /// - Parameter current: The chain to be replaced, or nil if there is none.
  init(
    chain: NamedBytes, key: NamedBytes, replacing current: [UInt8]?, for service: PairRequirements,
    by caller: PairDecision.Caller
  ) {
    let replacements = Result { () throws(TLSError) in
      [try Replacement(chain: chain, key: key, replacing: current, for: service)]
    }
    let tls = TLSConfiguration(credentials: [.init(certificate: chain.name, key: key.name)])
    self.init(replacements, in: tls, by: caller)
  }

  /// What the running daemon does once the pair is in place.
  var reloadAction: PairDecision.Action {
    ReplacementCheck(replacements, in: tls, by: .reload).actions[0]
  }

  /// The line that says that the pair is acceptable. Empty if the pair has a fault.
  ///
  /// - Parameter currentFiles: The paths of the current pair, for the message.
  func approval(for currentFiles: String) -> [String] {
    if hasFault { return [] }
    if (try? replacements.get())?.first?.hasCurrentChain == true {
      return ["the certificate can replace the live one"]
    }
    return ["the certificate is usable; \(redacted(currentFiles)) had no pair to compare it with"]
  }

  private mutating func report(_ decision: PairDecision) {
    actions.append(decision.action)
    lines += decision.warnings.map { "warning: \($0)" }
    // The action `wait` means that the pair will soon be valid. A certbot or lego hook installs
    // such a pair, so its faults are warnings rather than errors.
    var isPairRejected = true
    if case .wait = decision.action { isPairRejected = false }
    let faults = decision.objections + decision.tolerated
    let isRejectedByClients = faults.contains { if case .rejected = $0 { true } else { false } }
    for fault in faults where fault != .older {
      // Do not report an unknown CA if clients reject the chain anyway. The CA may look unknown
      // only because the chain is broken.
      if case .otherAuthority = fault, isRejectedByClients { continue }
      hasFault = true
      let isError = isPairRejected && decision.objections.contains(fault)
      lines.append("\(isError ? "error" : "warning"): \(fault)")
      if isError, exitCode != .unavailable { exitCode = fault.exitCode }
    }
  }
}

extension PairFault {
  fileprivate var exitCode: ExitCode {
    switch self {
    case .noSharedName, .lostNames: .lostName
    case .rejected, .otherAuthority, .lostClientAuth, .older: .unavailable
    }
  }
}

extension PairDecision.Action {
  fileprivate var word: String {
    switch self {
    case .install: "install"
    case .wait: "wait"
    case .skip: "skip"
    case .reject: "refuse"
    }
  }
}

extension TLSError {
  /// The error's text for a pair that is about to be installed. A key mismatch also gets a remedy.
  var withRemedy: String {
    guard case .keyMismatch(_, _, _, hasNoLeaf: false) = self else { return description }
    return "\(self); use the key that this certificate was issued for"
  }
}
