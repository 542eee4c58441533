package import Configuration
import Discovery
import Glibc

/// `--check-config`: prints the result of `check`. On a terminal, it also runs discovery, and warns
/// if no active node is found.
package func printConfigurationCheck(_ check: ConfigurationCheck) throws(CommandError) -> ExitCode {
  var check = check
  // Run discovery only on a terminal. The service's `ExecStartPre=` runs this check too, and must
  // not wait for the network.
  if let configuration = check.validConfiguration, isatty(STDOUT_FILENO) == 1 {
    let table = discoverOnce(configuration, timeLimit: .seconds(3))
    if let reason = table.reason {
      check.warnings.append("no active node: \(reason); see --print-target")
    }
  }
  try Console.print(check.lines.joined(separator: "\n") + "\n")
  return check.exitCode
}
