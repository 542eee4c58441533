import Sys

/// The syntax of `@FILE`: one option per line, as on the command line. Quotes keep white space
/// together and `#` begins a comment, as in a shell. No other character is special.
enum OptionsFile {
  private static let bytesMax = 1 << 18

  static func read(_ path: String) throws(CommandError) -> String {
    let text: String
    do {
      text = try FileContents(path: path, bytesMax: bytesMax).editedText
    } catch {
      throw CommandError(optionsFile: path, error)
    }
    guard text.utf8.contains(0) else { return text }
    throw CommandError(
      exitCode: .usage,
      message:
        "@\(redacted(path)): is binary, or UTF-16 without a byte order mark; save it as UTF-8")
  }

  /// Parses one line. Errors do not quote the line, in case the operator has named a file of
  /// secrets by mistake.
  static func tokens(in line: Substring) throws(CommandError) -> [Token] {
    func invalid(_ reason: String) -> CommandError { .init(exitCode: .usage, message: reason) }
    guard var words = shellWords(in: line)?[...] else { throw invalid("unterminated quote") }
    guard let first = words.first else { return [] }
    if first.hasPrefix("@") { throw invalid("an options file cannot include another one") }
    if first == "--" { throw invalid("-- is valid only on the command line") }
    let name = first.prefix { $0 != "=" }
    if !Token.isOption(first), words.count > 1 || !name.contains(":") {
      let isVariable =
        name != first && name.contains("_")
        && name.allSatisfy { $0 == "_" || $0.isNumber || $0.isUppercase }
      if isVariable { throw invalid("\(name): is a variable; set it in the environment") }
      throw invalid("expected an option, or Consul's address such as 127.0.0.1:8500")
    }
    let tokens = try Token.removeFirst(from: &words)
    if let last = tokens.last, !words.isEmpty {
      throw .usage(last.flag.name, "more text follows; write one option per line, and quote spaces")
    }
    return tokens
  }
}
