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
    value = listItems(argument).joined(separator: ":")
  }
}

/// The items of `a,b` or `a, b,`.
func listItems(_ text: String) -> [String] {
  text.split(separator: ",").map(trimmed).filter { !$0.isEmpty }
}

func trimmed(_ text: some StringProtocol) -> String {
  var text = Substring(text).drop(while: \.isWhitespace)
  while text.last?.isWhitespace == true { text.removeLast() }
  return String(text)
}

/// A rejected value, for a message. It may be a misplaced secret, so the password and query of a
/// URL, the value in `NAME=value`, and long text that is no path or host name are left out.
func quotedForMessage(_ value: String) -> String {
  let end = value.firstIndex { "?=".contains($0) } ?? value.endIndex
  let start = value.lastIndex(of: "@") ?? value.startIndex
  let part = start <= end ? String(value[start..<end]) : ""
  let shown = part.utf8.count < 20 ? part : redactedPath(part)
  return "'\(start > value.startIndex ? "..." : "")\(shown)\(end < value.endIndex ? "..." : "")'"
}
