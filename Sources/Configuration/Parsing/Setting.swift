import Discovery
import Sys

enum Origin: Equatable {
  case commandLine
  case variable(String)
  case file(String, line: Int)

  /// Begins a message about a setting from here.
  var prefix: String {
    switch self {
    case .commandLine: ""
    case .variable(let name): "\(name): "
    case .file(let path, let line): "\(path):\(line): "
    }
  }
}

/// One valid value of one flag, and where it was written.
struct Setting: Equatable {
  /// The long name, or `CONSUL_HOST_PORT`.
  let flag: String
  /// Nil for a boolean or a counter.
  var value: String?
  /// A boolean that is false, or a counter that is 0.
  var isOff = false
  let origin: Origin

  /// Validates a token. A list gives a setting for each item, and a counter one for each count.
  static func parse(
    _ token: Token, from origin: Origin, credentialsDirectory: String?, isFile: (String) -> Bool
  ) throws(StartupError) -> [Setting] {
    let flag = token.flag.name
    let type = token.flag.valueType
    guard let written = token.value ?? (type == nil || type is Boolean.Type ? "on" : nil) else {
      throw .usage(flag, "needs a value")
    }
    // A file's name may contain commas and spaces.
    let isLiteral = type is InputFile.Type && isFile(written)
    let text = isLiteral ? written : trimmed(written)
    // So may a tag, except in a variable, which has no other way to hold several.
    let keepsCommas =
      if case .variable = origin { isLiteral } else { isLiteral || type is Tag.Type }
    let syntax = leftoverSyntax(in: text)
    let isList = if case .list = token.flag.kind { !keepsCommas } else { false }
    // Addresses and URLs have no white space, so that separates them too.
    let splitsWords =
      (isList || flag == FlagSpec.consulAddress.name)
      && !(type is InputFile.Type || type is Tag.Type) && syntax == nil
    if text.isEmpty || (!keepsCommas && listItems(text).isEmpty) {
      throw .usage(flag, "the value is empty; set it, or leave it out")
    }
    // Other lines may be a secret's, which a later error would quote.
    let hasOnlyAddresses =
      splitsWords && listItems(text).allSatisfy { $0.contains(where: ".:".contains) }
    let spaces: [UInt8] = hasOnlyAddresses ? [0x09, 0x0A, 0x0D] : [0x09]
    if hasPEMBlock(text) || text.utf8.contains(where: { $0 < 0x20 && !spaces.contains($0) }) {
      throw .usage(flag, "got PEM data or several lines; for a key or certificate, pass its path")
    }
    func invalid(_ item: String, _ expected: String) -> StartupError {
      // A comma in a password would split it into items that look harmless.
      let shown = quoted(text.contains("@") ? text : item)
      let hasPort = type is IPAddress.Type && TCPAddress(argument: item) != nil
      let hint = syntax ?? (hasPort ? "set the port with --port" : nil)
      return .usage(flag, "expected \(expected), got \(shown)" + (hint.map { "; \($0)" } ?? ""))
    }
    guard let type else {
      let isCounter = if case .counter = token.flag.kind { true } else { false }
      let number = isCounter ? Count<0, 9>(argument: text)?.value : nil
      guard let count = number ?? Boolean(argument: text).map({ $0.value ? 1 : 0 }) else {
        throw invalid(text, isCounter ? Count<0, 9>.expected : Boolean.expected)
      }
      let setting = Setting(flag: flag, isOff: count == 0, origin: origin)
      return Array(repeating: setting, count: max(1, count))
    }
    let items = isList ? listItems(text, splitsWords: splitsWords) : [text]
    return try items.map { item throws(StartupError) in
      guard type.init(argument: item) != nil else { throw invalid(item, type.expected) }
      let isCredential = type is InputFile.Type && item.hasPrefix("cred:")
      let value = isCredential ? try credential(item, of: flag, in: credentialsDirectory) : item
      return Setting(flag: flag, value: value, origin: origin)
    }
  }

  /// The path of `cred:NAME`; see `LoadCredential=` in systemd.exec(5).
  private static func credential(
    _ value: String, of flag: String, in directory: String?
  ) throws(StartupError) -> String {
    let name = value.dropFirst("cred:".count)
    guard !name.isEmpty, !name.contains("/"), !name.contains(".."), !looksLikeKey(String(name))
    else { throw .usage(flag, "expected cred:NAME, with LoadCredential=NAME:/PATH in the unit") }
    guard let directory, !directory.isEmpty else {
      throw .usage(
        flag, "CREDENTIALS_DIRECTORY is not set: add LoadCredential=\(name):/PATH to the unit")
    }
    return "\(directory)/\(name)"
  }
}
