@testable import Configuration

let consul = "127.0.0.1:8500"

/// Splits a command line at spaces. `␣` stands for a space within a word.
func words(_ line: String) -> [String] {
  line.split(separator: " ").map { String($0.map { $0 == "␣" ? " " : $0 }) }
}

/// Merges settings without touching the file system.
func merge(
  _ line: String, _ environment: [String: String] = [:], files: [String: String] = [:]
) -> Settings {
  Settings(
    arguments: words(line), environment: environment,
    files: Settings.Files(read: { files[$0] ?? "" }, exists: { files[$0] != nil }))
}

/// The configuration that a server would start with.
func configure(
  _ line: String, _ environment: [String: String] = [:], files: [String: String] = [:]
) throws(CommandError) -> DaemonConfiguration {
  try DaemonConfiguration(merge(line, environment, files: files))
}

func failure(
  _ line: String, _ environment: [String: String] = [:], files: [String: String] = [:]
) -> CommandError? {
  do {
    _ = try configure(line, environment, files: files)
    return nil
  } catch {
    return error
  }
}

/// What a command line prints, if it does not serve.
func output(_ line: String, _ environment: [String: String] = [:]) throws -> [String] {
  switch try Command(arguments: words(line), environment: environment) {
  case .show(let text):
    text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
  case .checkConfiguration(let check): check.lines
  default: []
  }
}
