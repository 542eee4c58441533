package import Configuration
import Discovery
import Glibc

/// `--check-config`: prints the result, on a terminal after a look for the active node.
package func printConfigurationCheck(_ check: ConfigurationCheck) throws(CommandError) -> ExitCode {
  var check = check
  // Only a person waits for the network. `ExecStartPre=` must not.
  if let configuration = check.validConfiguration, isatty(STDOUT_FILENO) == 1 {
    let table = discoverOnce(configuration, timeLimit: .seconds(3))
    if let reason = table.reason {
      check.warnings.append("no active node: \(reason); see --print-target")
    }
  }
  try Console.print(check.lines.joined(separator: "\n") + "\n")
  return check.exitCode
}
