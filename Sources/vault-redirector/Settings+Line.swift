import Sys
import Telemetry

extension Settings {
  /// The first line of the log: it tells all that was set, and where. All else has the default that
  /// `--help` shows. Tokens and passwords are `***`.
  ///
  /// An address with a user and a password, or with a query, was refused before.
  func line(_ configuration: Configuration, environment: [String: String]) -> LogLine {
    // Long lists of nodes and ciphers are to be whole, too. The log has just begun, so hardly
    // anybody else writes to it at the same time.
    var line = LogLine(
      configuration.logFormat, level: .info, .starting,
      message: "starting with these settings; all others have their defaults", bytesMax: 65_536)
    line.append("version", Version.number)
    line.append("workers", "\(configuration.workers)")
    line.append("connections", "\(configuration.limits.capacity.connections)")
    var texts: (commandLine: [String], environment: [String], files: [String]) = ([], [], [])
    var lastFile = ""
    for setting in inForce {
      switch setting.word.place {
      case .commandLine: texts.commandLine.append(setting.text)
      case .environment: texts.environment.append(setting.text)
      case .file(let path, _):
        if path != lastFile { texts.files.append("@" + path) }
        lastFile = path
        texts.files.append(setting.text)
      }
    }
    texts.environment += variables(environment)
    func append(_ key: String, _ words: [String]) {
      if !words.isEmpty { line.append(key, words.joined(separator: " ")) }
    }
    append("command_line", texts.commandLine)
    append("environment", texts.environment)
    append("files", texts.files)
    return line
  }

  /// Without the values that a later one replaces, which 0.2.0 permitted.
  private var inForce: [Setting] {
    let all = all
    return all.enumerated().filter { index, setting in
      guard let flag = setting.flag, Options.flags[flag] == .one else { return true }
      return !all[(index + 1)...].contains { $0.flag == flag }
    }.map(\.element)
  }

  /// The variables of the Consul CLI and of the Vault CLI that are in force, with their values.
  private func variables(_ environment: [String: String]) -> [String] {
    let flags = flags
    func value(_ name: String) -> String? { environment[name].flatMap { $0.isEmpty ? nil : $0 } }
    var names: [String] = []
    if !flags.contains("--vault-addr") {
      names += [
        "HTTP_AUTH", "HTTP_SSL", "HTTP_SSL_VERIFY", "CLIENT_CERT", "CLIENT_KEY", "TLS_SERVER_NAME",
      ]
      names.append(value("CONSUL_CACERT") == nil ? "CAPATH" : "CACERT")
      if !all.contains(where: { $0.flag == nil }) { names.append("HTTP_ADDR") }
      if !flags.contains("--namespace") { names.append("NAMESPACE") }
      if !flags.contains("--partition") { names.append("PARTITION") }
      names.append(value("CONSUL_HTTP_TOKEN_FILE") == nil ? "HTTP_TOKEN" : "HTTP_TOKEN_FILE")
      names = names.map { "CONSUL_" + $0 }
    }
    if flags.contains("--vault-addr") || flags.contains("--verify-target") {
      var ends = ["CLIENT_CERT", "CLIENT_KEY", "TLS_SERVER_NAME", "SKIP_VERIFY"]
      if !flags.contains("--vault-cacert") {
        ends.append(value("BAO_CACERT") ?? value("VAULT_CACERT") == nil ? "CAPATH" : "CACERT")
      }
      names += ends.map { (value("BAO_" + $0) == nil ? "VAULT_" : "BAO_") + $0 }
    }
    return names.sorted().compactMap { name in
      let isSecret = ["CONSUL_HTTP_AUTH", "CONSUL_HTTP_TOKEN"].contains(name)
      return value(name).map { "\(name)=\(isSecret ? "***" : quoted($0))" }
    }
  }
}

extension Settings.Setting {
  /// As on a command line, with the flag's long name.
  fileprivate var text: String {
    guard let flag else { return quoted(value ?? "") }
    return value.map { "\(flag)=\(quoted($0))" } ?? flag
  }
}

/// Puts quotes around a value with spaces, so that its end can be seen. A key that was given in
/// place of a name is `***`.
private func quoted(_ value: String) -> String {
  if looksLikeKey(value) { return "***" }
  guard value.contains(where: { $0.isWhitespace || $0 == "\"" || $0 == "'" }) else { return value }
  let quote = value.contains("'") ? "\"" : "'"
  return quote + value + quote
}
