import Configuration

/// One line of `--diagnose`. Its properties are the JSON keys.
struct CheckResult: Codable {
  enum Status: String, Codable {
    case ok, warn, fail
  }

  /// A stable name for scripts.
  let check: String
  let status: Status
  let message: String
  /// Nil only for `.ok`.
  let remedy: String?

  static func ok(_ check: String, _ message: String) -> CheckResult {
    CheckResult(check: check, status: .ok, message: message, remedy: nil)
  }

  static func warn(_ check: String, _ message: String, remedy: String) -> CheckResult {
    CheckResult(check: check, status: .warn, message: message, remedy: remedy)
  }

  static func fail(_ check: String, _ message: String, remedy: String) -> CheckResult {
    CheckResult(check: check, status: .fail, message: message, remedy: remedy)
  }
}

/// The output of `--diagnose`.
struct DiagnosticReport: Codable {
  /// The worst status of any check.
  let status: CheckResult.Status
  let checks: [CheckResult]
  let advice: [Advice]

  init(checks: [CheckResult], advice: [Advice] = []) {
    self.checks = checks
    self.advice = advice
    status = [.fail, .warn].first(where: checks.map(\.status).contains) ?? .ok
  }

  var exitCode: ExitCode { status == .fail ? .unavailable : .success }

  var hasFoundTarget: Bool {
    checks.contains { $0.check == ClusterCheck.activeNodeCheck && $0.status != .fail }
  }

  var text: String {
    let results = checks.map { result in
      let status = result.status == .ok ? "OK  " : result.status.rawValue.uppercased()
      let remedy = result.remedy.map { "      remedy: \($0)\n" } ?? ""
      return "\(status)  \(result.check): \(result.message)\n" + remedy
    }
    let suggestions = advice.map {
      "ADVICE  \($0.check): \($0.message)\n      remedy: \($0.remedy)\n"
    }
    return (results + suggestions).joined()
  }
}
