import Configuration
import FoundationEssentials

/// The command line and the environment of the service's next start. Set-up and a renewal take the
/// service's settings from here, and the diagnosis runs with them: systemd expands both for a copy of
/// the unit, so they include every drop-in and environment file.
struct Invocation: Codable, Equatable {
  var arguments: [String] = []
  var environment: [String: String] = [:]
  /// systemd could not be asked.
  var isEstimate = false

  static let credentialsDirectory = "/run/credentials"

  var settings: Settings {
    // The copy that prints the invocation loads no credentials, but `cred:NAME` must stay valid.
    let credentials = [
      "CREDENTIALS_DIRECTORY": "\(Self.credentialsDirectory)/\(SystemdUnit.service)"
    ]
    return Settings(arguments: arguments, environment: environment.merging(credentials) { $1 })
  }
}

extension Invocation {
  init(json: String) throws(StartupError) {
    do { self = try JSONDecoder().decode(Invocation.self, from: Data(json.utf8)) } catch {
      throw StartupError(exitCode: .osError, message: "cannot read the service's settings")
    }
  }

  /// Without systemd or without root, there is only the text of the environment file.
  init(estimatedFrom text: String) {
    let variables = EnvironmentFile.plainVariables(in: text)
    let words = variables["OPTIONS"]?.split(separator: " ") ?? []
    self.init(arguments: words.map(String.init), environment: variables, isEstimate: true)
  }
}
