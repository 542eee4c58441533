import Sys

/// The environment variables that the configuration reads. Tests can make their own.
///
/// This folder parses discovery's input. The settings are read with `Environment` and `URLParts`,
/// and responses and the state file with `decodeJSON`.
package struct Environment: Sendable {
  private let variables: [String: String]

  package init(_ variables: [String: String]) {
    self.variables = variables
  }

  /// The variable's value without surrounding white space; nil if it is not set or empty.
  package subscript(_ name: String) -> String? {
    let value = trimmed((variables[name] ?? "")[...])
    return value.isEmpty ? nil : value
  }

  /// Whether the variable is set, even to nothing.
  package func has(_ name: String) -> Bool { variables[name] != nil }

  /// A warning for each of these variables whose value has quotes or a `#` comment in it. The value
  /// is still used unchanged, because a password or a path may have such characters.
  func warnings(about names: [String]) -> [String] {
    names.compactMap { name in self[name].flatMap(leftoverSyntax).map { "\(name): \($0)" } }
  }

  /// If `error` is about a variable with quotes or a `#` comment left in its value, returns an
  /// error that names this likely cause. Otherwise returns `error`.
  func explained(_ error: DiscoveryError) -> DiscoveryError {
    for name in error.options {
      if let cause = self[name].flatMap(leftoverSyntax) {
        return .invalid(option: name, reason: cause)
      }
    }
    return error
  }

  /// The name of a file; nil if the variable is not set or empty.
  ///
  /// - Throws: `.invalid` for a value of several lines. Such a value may be a private key given in
  ///   place of a path, and later messages would print it.
  func path(_ name: String) throws(DiscoveryError) -> String? {
    let value = self[name]
    if value?.utf8.contains(where: { $0 < 0x20 }) == true {
      throw .invalid(option: name, reason: "expected a file path, got several lines")
    }
    return value
  }

  /// Reads a boolean as the Consul and Vault CLIs do (Go's strconv.ParseBool); nil if it is not
  /// set.
  ///
  /// - Throws: `.invalid`, naming the variable, for any other text.
  package func flag(_ name: String) throws(DiscoveryError) -> Bool? {
    switch self[name] {
    case nil: return nil
    case "1", "t", "T", "TRUE", "true", "True": return true
    case "0", "f", "F", "FALSE", "false", "False": return false
    case .some(let value):
      throw .invalid(
        option: name, reason: "\(quoted(value)) is neither true nor false; write 1 or 0")
    }
  }
}

/// A message about quotes or a `#` comment in `value`; nil if there are none. `docker --env-file`
/// and Kubernetes pass such shell syntax on literally. The message never includes the value.
package func leftoverSyntax(in value: String) -> String? {
  let bytes = value.utf8
  if bytes.contains(UInt8(ascii: "\n")) { return nil }
  if (value.prefix(1) + value.suffix(1)).contains(where: "\"'“”‘’".contains) {
    return "the quotes are part of the value: remove them"
  }
  let hasComment = zip(bytes, bytes.dropFirst()).contains { $0 <= 0x20 && $1 == UInt8(ascii: "#") }
  return hasComment ? "the # comment is part of the value: move it to its own line" : nil
}

/// The largest file that `readFile` reads: 1 MiB, which is also systemd's limit for credentials.
let textFileBytesMax = 1 << 20

func readFile(_ path: String, option: String) throws(DiscoveryError) -> String {
  do {
    return try FileContents(path: path, bytesMax: textFileBytesMax).editedText
  } catch {
    switch error {
    case .tooLarge, .untrustedLink:
      throw .invalidContent(option: option, path: path, reason: "\(error)")
    case .unreadable, .notRegular:
      throw .unreadable(option: option, path: path, reason: "\(error)")
    }
  }
}
