import Configuration
import Sys

/// Tests whether the next daemon would start and find a target, while the old daemon still serves.
/// `try-restart` and the setup command use it. It must run with the service's user, sandbox and
/// environment.
enum RestartTrial {
  static let command = "try-restart"
  /// The longest that `try-restart` looks for a target, as when a node does not respond. The old
  /// daemon serves meanwhile.
  static let discoveryTimeLimit = Duration.seconds(5)

  /// Returns the next daemon's configuration, or throws the reason why the daemon would not start.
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
    // Ignore a lack of permission to bind the client port, because a socket unit may bind that port
    // for the daemon. This process cannot tell, since systemd passes sockets only to `ExecStart=`.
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
