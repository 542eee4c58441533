import Configuration
import Sys

/// Tries what the next process will do, beside the running process. The trial must run with the
/// service's user, sandbox and environment.
enum RestartTrial {
  static let command = "try-restart"
  /// Only a node that does not respond takes this long. Clients are served meanwhile.
  static let discoveryTimeLimit = Duration.seconds(5)

  /// The configuration, if a process would start with it.
  static func checkStart(
    arguments: [String], environment: [String: String]
  ) throws(CommandError) -> DaemonConfiguration {
    let command = try Command(arguments: arguments, environment: environment)
    guard case .serve(let configuration) = command else {
      throw CommandError(exitCode: .usage, message: "the options run a command, and do not serve")
    }
    let check = ConfigurationCheck(configuration.settings)
    guard check.errors.isEmpty else {
      throw CommandError(exitCode: .configuration, message: check.errors.joined(separator: "; "))
    }
    // Only ExecStart= gets the sockets, so the client port looks like one to bind here.
    let refused = HostCheck(configuration).refusedEndpoints.first { $0.name != .public }
    if let refused { throw refused.error }
    return configuration
  }

  static func checkTarget(
    _ configuration: DaemonConfiguration, within timeLimit: Duration, on host: any Host
  )
    throws(CommandError)
  {
    guard let reason = host.discover(configuration, timeLimit: timeLimit).reason else { return }
    throw CommandError(exitCode: .unavailable, message: "no active node is found: \(reason)")
  }
}
