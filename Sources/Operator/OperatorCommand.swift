package import Configuration

/// `vault-redirector --operator NAME ARGUMENTS...`, which the unit runs. They are in one package, so
/// this is no released interface.
package struct OperatorCommand {
  static let flag = "--operator"

  private let name: String
  private let arguments: [String]
  private let environment: [String: String]

  /// Nil if these are the daemon's arguments.
  package init?(arguments: [String], environment: [String: String]) {
    guard arguments.count >= 2, arguments[0] == Self.flag else { return nil }
    name = arguments[1]
    self.arguments = Array(arguments.dropFirst(2))
    self.environment = environment
  }

  package func run() throws(StartupError) -> ExitCode {
    switch name {
    case "check-restart": try StopCommands(environment: environment).checkRestart()
    case RestartTrial.command:
      try StopCommands(environment: environment).tryRestart(arguments: arguments)
    default: throw StartupError(exitCode: .usage, message: "\(Self.flag): is internal")
    }
    return .success
  }
}
