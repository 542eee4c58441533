import ArgumentParser
import Sys

/// Text that the module which uses it validates.
extension String: OptionValue {
  static let valueName = "name"
  static let expected = "text"
}

/// A file to read. `Settings` has already replaced `cred:NAME` by its path.
struct InputFile: OptionValue {
  static let valueName = "file"
  static let expected = "a file path"
  static var defaultCompletionKind: CompletionKind { .file() }
  let path: String

  init(argument: String) { path = argument }
}

/// A file to write.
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

/// A tag or check ID in Consul. It may contain commas. Consul's responses are read as ASCII.
struct Tag: OptionValue {
  static let valueName = "tag"
  static let expected = "ASCII text"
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
    // OpenSSL's error for an unknown name quotes the value.
    if looksLikeKey(argument) { return nil }
    value = listItems(argument, splitsWords: false).joined(separator: ":")
  }
}
