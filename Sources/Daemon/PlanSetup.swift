package import Configuration
import Sys

/// Runs discovery once, and leaves the steps for `vault-redirector-setup` in `stage`.
package func planSetup(_ request: SetupRequest, stage: String) throws(StartupError) -> ExitCode {
  let finding = ClusterFinding(discoverOnce(request.configuration))
  let plan = try SetupPlan(request, finding)
  for (name, text) in plan.stagedFiles(in: stage) {
    let bytes = Array(text.utf8)
    do {
      try replaceFile(at: "\(stage)/\(name)", with: bytes.span)
    } catch {
      throw StartupError(exitCode: .osError, message: "cannot write to \(stage): \(error)")
    }
  }
  try Console.print(plan.preamble)
  return .success
}
