import Configuration
import Sys

/// The command line and environment of the service's next start. The commands take the service's
/// settings from here.
///
/// Normally they come from a temporary copy of the service's unit (`UnitCopy`), which prints what
/// systemd passes to it. That reflects every drop-in and environment file. Without such a copy,
/// they are estimated by parsing the unit's properties and environment files.
struct Invocation: Equatable {
  /// The JSON that `print-invocation` prints when it runs in a temporary copy of the service's
  /// unit.
  struct Printed: Codable {
    let arguments: [String]
    let environment: [String: String]
  }

  var arguments: [String] = []
  var environment: [String: String] = [:]
  var workingDirectory = "/"
  /// Whether another program starts the daemon. Such a wrapper may add arguments and variables that
  /// are missing here.
  var hasWrapper = false

  var settings: Settings {
    // A `cred:NAME` path is invalid without `CREDENTIALS_DIRECTORY`. systemd sets that variable at
    // the start, so add it in case `environment` was estimated from files.
    let credentials = ["CREDENTIALS_DIRECTORY": Credentials.directory]
    return Settings(
      arguments: arguments, environment: environment.merging(credentials) { $1 },
      workingDirectory: workingDirectory)
  }
}

extension Invocation {
  /// Estimates the invocation without running a `UnitCopy`. The estimate uses the environment files
  /// and, if it is available, the output of `systemctl show`.
  ///
  /// - Throws: If an environment file is unreadable, since that file could override any setting.
  ///   For example, only root can read a file that contains a token.
  init(estimatedOn host: any Host) throws(CommandError) {
    try self.init(estimatedFrom: try? host.unit(SystemdUnit.service), on: host)
  }

  init(estimatedFrom service: SystemdUnit?, on host: any Host) throws(CommandError) {
    self.init()
    var variables: [String: String] = [:]
    for assignment in systemdWords(in: service?["Environment"] ?? "") {
      let name = assignment.prefix { $0 != "=" }
      variables[String(name)] = String(assignment.dropFirst(name.count + 1))
    }
    for path in service?.environmentFiles ?? [host.layout.environmentFile] {
      variables.merge(environmentVariables(in: try host.text(path) ?? "")) { $1 }
    }
    environment = variables
    variables["CREDENTIALS_DIRECTORY"] = Credentials.directory
    let command = service?.commands("ExecStart").last ?? [SystemdUnit.programName, "$OPTIONS"]
    // Skip the words before the daemon's name. They belong to a wrapper, such as `sh -c`.
    let program = command.firstIndex { fileName(of: $0) == SystemdUnit.programName }
    hasWrapper = program != 0
    arguments = command.dropFirst((program ?? 0) + 1).flatMap { Self.expand($0, with: variables) }
    if let service { workingDirectory = host.workingDirectory(of: service) }
  }

  /// Expands variables as systemd.service(5) describes: `$NAME` is split into words, and `${NAME}`
  /// is replaced within its word.
  private static func expand(_ word: String, with variables: [String: String]) -> [String] {
    if word.hasPrefix("$"), !word.hasPrefix("${") {
      return systemdWords(in: variables[String(word.dropFirst())] ?? "")
    }
    return [variables.reduce(word) { $0.replacing("${\($1.key)}", with: $1.value) }]
  }
}
