package import Configuration
import Sys
package import TLS

/// `--check-replacement`: whether the configured certificates can replace the one that is live.
///
/// The exit code is the command's, for a person. The last line is the hook's action, for scripts.
package func printReplacementCheck(
  _ tls: TLSConfiguration, currentPath: String, isClientCertificate: Bool
) throws(CommandError) -> ExitCode {
  let replacements = Result { () throws(TLSError) in
    try tls.load(tickets: TicketKeyRing()).replacements(
      of: currentPath, isClientCertificate: isClientCertificate)
  }
  let check = ReplacementCheck(replacements, in: tls, by: .command(isForced: false))
  let actions = ReplacementCheck(replacements, in: tls, by: .hook).actions.map(\.word)
  // With several certificates, the gravest action applies.
  let word = ["refuse", "skip", "wait"].first(where: actions.contains) ?? "install"
  let lines = check.lines + check.approval(for: currentPath) + ["renewal: \(word)"]
  try Console.print(lines.joined(separator: "\n") + "\n")
  return check.exitCode
}

/// A `PairDecision` as a command reports it.
struct ReplacementCheck {
  private(set) var lines: [String] = []
  /// Of the objections.
  private(set) var exitCode = ExitCode.success
  /// One for each pair; `reject` alone if one cannot be loaded.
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

  /// - Parameter current: nil if there is no such file.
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

  /// One line if the pair has no fault, and otherwise none.
  ///
  /// - Parameter currentFiles: where the live pair was looked for.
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
    // A pair that waits is installed.
    var isPairRejected = true
    if case .wait = decision.action { isPairRejected = false }
    let faults = decision.objections + decision.tolerated
    let isRejectedByClients = faults.contains { if case .rejected = $0 { true } else { false } }
    for fault in faults where fault != .older {
      // A broken chain explains why it reaches no known root.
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
  /// For a pair that is about to be installed.
  var withRemedy: String {
    guard case .keyMismatch(_, _, _, hasNoLeaf: false) = self else { return description }
    return "\(self); use the key that this certificate was issued for"
  }
}
