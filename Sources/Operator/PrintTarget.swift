package import Configuration
import Discovery

/// `--print-target`: runs discovery once, for at most 15 seconds, and prints the nodes, the
/// selected one and the reason.
package func printTarget(
  _ configuration: DaemonConfiguration, asJSON: Bool
) throws(CommandError) -> ExitCode {
  for warning in configuration.settings.warnings { Console.warning("warning: \(warning)") }
  let table = discoverOnce(configuration)
  for warning in table.warnings { Console.warning("warning: \(warning)") }
  try Console.print(asJSON ? table.json : table.text)
  return table.target == nil ? .unavailable : .success
}
