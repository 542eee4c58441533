import ArgumentParser
import Sys

/// Any text. The module that uses the value validates it.
extension String: OptionValue {
  static let valueName = "name"
  static let expected = "text"
}

struct InputFile: OptionValue {
  static let valueName = "file"
  static let expected = "a file path"
  static var defaultCompletionKind: CompletionKind { .file() }
  static let mayContainSpaces = true
  let path: String

  init(argument: String) { path = argument }

  /// The path of an existing file is taken literally, even if it contains commas.
  static func isLiteral(_ text: String, in context: ValueContext) -> Bool { context.isFile(text) }

  /// Resolves a path, or `cred:NAME`; see `LoadCredential=` in systemd.exec(5).
  static func resolve(_ text: String, of key: OptionKey, in context: ValueContext)
    throws(CommandError) -> String
  {
    guard text.hasPrefix("cred:") else { return context.resolve(text) }
    let name = text.dropFirst("cred:".count)
    guard !name.isEmpty, !name.contains("/"), !name.contains(".."), !looksLikeKey(String(name))
    else { throw .usage(key, "expected cred:NAME, with LoadCredential=NAME:/PATH in the unit") }
    guard let directory = context.credentialsDirectory, !directory.isEmpty else {
      throw .usage(
        key, "CREDENTIALS_DIRECTORY is not set: add LoadCredential=\(name):/PATH to the unit")
    }
    return "\(directory)/\(name)"
  }
}

struct OutputFile: OptionValue {
  static let valueName = "file"
  static let expected = "a writable path, which a systemd credential is not"
  static var defaultCompletionKind: CompletionKind { .file() }
  let path: String

  init?(argument: String) {
    if argument.hasPrefix("cred:") { return nil }
    path = argument
  }
}

/// A tag or check ID in Consul. It must be ASCII, because Consul's responses are read as ASCII.
struct Tag: OptionValue {
  static let valueName = "tag"
  static let expected = "ASCII text"
  static let mayContainSpaces = true
  static let mayContainCommas = true
  let value: String
  var defaultValueDescription: String { value }
}

extension Tag {
  init?(argument: String) {
    guard argument.utf8.allSatisfy({ $0 < 0x80 }) else { return nil }
    value = argument
  }
}

/// A list in OpenSSL's notation. Commas are accepted in place of its colons.
struct OpenSSLList: OptionValue {
  static let valueName = "list"
  static let expected = "names separated by colons or commas"
  let value: String

  init?(argument: String) {
    // Refuse what looks like a key, because OpenSSL's error for an unknown name would quote it.
    if looksLikeKey(argument) { return nil }
    value = listItems(argument, splitsWords: false).joined(separator: ":")
  }
}
