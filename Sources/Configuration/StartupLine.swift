import Sys
package import Telemetry

extension DaemonConfiguration {
  /// The first line of the log: every setting in effect, by origin. Secrets are shown as `***`.
  /// Addresses need no masking, since validation has refused any with a password or a query.
  package var startupLine: LogLine {
    // Allow a long line, so that lists are not truncated. A long write may not be atomic, which is
    // harmless, because no other thread writes to the log yet.
    var line = LogLine(
      logFormat, level: .info, .starting,
      message: "starting with these settings; all others have their defaults", bytesMax: 65_536)
    line.append("version", Version.number)
    line.append("workers", "\(workers)")
    line.append("connections", "\(limits.capacity.connections)")
    var texts: (commandLine: [String], environment: [String], files: [String]) = ([], [], [])
    var lastFile = ""
    for setting in settings.all {
      let value = setting.isOff ? "false" : setting.value.map(shellQuoted)
      let flag = setting.key == .consulHostPort ? nil : setting.key.name
      let text = [flag, value].compactMap(\.self).joined(separator: "=")
      switch setting.origin {
      case .commandLine: texts.commandLine.append(text)
      case .variable: texts.environment.append(text)
      case .file(let path, _):
        if path != lastFile { texts.files.append("@" + path) }
        texts.files.append(text)
        lastFile = path
      }
    }
    func append(_ key: String, _ words: [String]) {
      if !words.isEmpty { line.append(key, words.joined(separator: " ")) }
    }
    append("command_line", texts.commandLine)
    let variables = clientVariables.map { name, value in
      let isHidden = Self.secretVariables.contains(name) || name.hasSuffix("_BYTES")
      return "\(name)=\(isHidden ? "***" : shellQuoted(value))"
    }
    append("environment", texts.environment + variables)
    append("files", texts.files)
    return line
  }
}

/// Quotes a value with spaces, and masks one that may be a misplaced key.
private func shellQuoted(_ value: String) -> String {
  if looksLikeKey(value) { return "***" }
  guard value.contains(where: { $0.isWhitespace || $0 == "\"" || $0 == "'" }) else { return value }
  let quote = value.contains("'") ? "\"" : "'"
  return quote + value + quote
}
