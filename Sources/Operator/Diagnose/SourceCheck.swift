import Configuration
import Sys

/// What the next start will do with the files from which set-up has copied a pair.
struct SourceCheck {
  private static let name = "certificate_source"

  let service: SystemdUnit
  let host: any Host

  /// Says nothing of settings that are invalid, which the other checks report.
  func run() -> [CheckResult] {
    guard let survey = try? SourceSurvey(of: host.serviceInvocation(), on: host) else { return [] }
    do {
      let verdicts = try survey.verdicts(records: SourceRecords(on: host))
      let results = verdicts.compactMap(Self.result)
      return results.isEmpty ? [] : missingCommands + results
    } catch {
      return [.warn(Self.name, "cannot be judged: \(error)", remedy: "correct that file")]
    }
  }

  private var missingCommands: [CheckResult] {
    [("ExecStartPre", "a start"), ("ExecReload", "a reload")].compactMap { key, event in
      if service.commands(key).contains(where: { $0.contains(FollowSource.command) }) { return nil }
      return .warn(
        Self.name, "\(event) does not follow set-up's source, because \(key)= lacks that command",
        remedy:
          "add `\(key)=-+vault-redirector --operator \(FollowSource.command) $OPTIONS` to the "
          + "file that replaces \(key)=, before its other commands; see `systemctl cat "
          + "vault-redirector`")
    }
  }

  private static func result(_ source: PairSource, _ verdict: SourceVerdict) -> CheckResult? {
    let files = source.files
    let paths = [source.chain, source.key].map { shellWord(redacted($0)) }.joined(separator: " ")
    let install = "vault-redirector-install-certificate \(paths)"
    switch verdict {
    case .unavailable(.gone): return nil
    case .unavailable(let failure):
      return .warn(name, "\(files) cannot be followed: \(failure)", remedy: SourceFailure.remedy)
    case .live: return .ok(name, "\(files): the live pair")
    case .ignored(nil): return .ok(name, "\(files): unchanged since the live pair was installed")
    case .ignored(.newer):
      return .warn(
        name, "\(files): newer than the live pair, which was installed later and stays",
        remedy: "copy the live pair over those files; or, to serve them: \(install)")
    case .ignored(.putBack):
      return .warn(
        name, "\(files): an earlier pair has been put back, and the live pair stays",
        remedy: "give the live pair to whatever writes those files; or, to serve them: \(install)")
    case .renewal:
      return .warn(
        name, "\(files): a renewal that is not served yet",
        remedy: "systemctl reload vault-redirector")
    case .refused(let cause, let isMeantAsRenewal):
      return CheckResult(
        check: name, status: isMeantAsRenewal ? .fail : .warn,
        message: "\(files): changed, but a start keeps the live pair: \(cause)",
        remedy: "correct or delete those files; or, to install them by hand: \(install)")
    }
  }
}
