import Configuration
import Sys

/// The command line and the environment of the service's next start. Set-up and a renewal take the
/// service's settings from here, and the diagnosis runs with them: systemd expands both for a copy of
/// the unit, so they include every drop-in and environment file.
struct Invocation: Equatable {
  /// What the copy prints.
  struct Printed: Codable {
    let arguments: [String]
    let environment: [String: String]
  }

  var arguments: [String] = []
  var environment: [String: String] = [:]
  var workingDirectory = "/"
  /// Another program starts the daemon, and may add arguments and variables that are not seen here.
  var hasWrapper = false

  var settings: Settings {
    // An estimate lacks the variable, but `cred:NAME` must stay valid.
    let credentials = ["CREDENTIALS_DIRECTORY": Credentials.directory]
    return Settings(
      arguments: arguments, environment: environment.merging(credentials) { $1 },
      workingDirectory: workingDirectory)
  }
}

extension Invocation {
  /// Where no copy of the unit can or should run: from what systemd shows of the service, if anything,
  /// and from the environment files.
  ///
  /// - Throws: that an environment file cannot be read, as one with a token is for root alone. The
  ///   file may override every setting, so no setting is known.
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
    // The words before the daemon's name are a wrapper's own, such as the `-c` of a shell.
    let program = command.firstIndex { fileName(of: $0) == SystemdUnit.programName }
    hasWrapper = program != 0
    arguments = command.dropFirst((program ?? 0) + 1).flatMap { Self.expand($0, with: variables) }
    if let service { workingDirectory = host.workingDirectory(of: service) }
  }

  /// As in a command line of systemd.service(5).
  private static func expand(_ word: String, with variables: [String: String]) -> [String] {
    if word.hasPrefix("$"), !word.hasPrefix("${") {
      return systemdWords(in: variables[String(word.dropFirst())] ?? "")
    }
    return [variables.reduce(word) { $0.replacing("${\($1.key)}", with: $1.value) }]
  }
}
