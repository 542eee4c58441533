import Discovery
import Sys

enum Origin: Equatable {
  case commandLine
  case variable(String)
  case file(String, line: Int)

  /// The prefix of a message about a setting with this origin.
  var prefix: String {
    switch self {
    case .commandLine: ""
    case .variable(let name): "\(name): "
    case .file(let path, let line): "\(path):\(line): "
    }
  }
}

/// One valid value of one flag, and where it was written.
package struct Setting: Equatable {
  package let key: OptionKey
  /// Nil for a boolean, or for a counter such as `-v`.
  package var value: String?
  /// A boolean that is false, or a counter that is 0.
  package var isOff = false
  let origin: Origin

  /// Validates a token. A list gives one setting per item, and a counter of n > 0 gives n settings.
  static func parse(
    _ token: Token, from origin: Origin, in context: ValueContext
  ) throws(CommandError) -> [Setting] {
    let key = token.flag.key
    // Boolean flags and counters, such as `-v`, have no value type, so use the rules of `Boolean`.
    let type = token.flag.valueType ?? Boolean.self
    guard let written = token.value ?? type.implicitValue else {
      throw .usage(key, "needs a value")
    }
    let value = try WrittenValue(written, of: token.flag, as: type, from: origin, in: context)
    switch token.flag.kind {
    case .boolean, .counter:
      let count = try value.count(isCounter: token.flag.isCounter)
      let setting = Setting(key: key, isOff: count == 0, origin: origin)
      return Array(repeating: setting, count: max(1, count))
    case .single, .list:
      return try value.items.map { item throws(CommandError) in
        guard type.init(argument: item) != nil else {
          throw value.invalid(item, expected: type.expected, hint: type.hint(forInvalid: item))
        }
        return Setting(
          key: key, value: try type.resolve(item, of: key, in: context), origin: origin)
      }
    }
  }
}

/// A flag's value as it was written, trimmed and split into items.
private struct WrittenValue {
  private let key: OptionKey
  private let text: String
  let items: [String]

  /// - Throws: if the value is empty, or is not one line of text.
  init(
    _ written: String, of flag: FlagSpec, as type: any OptionValue.Type, from origin: Origin,
    in context: ValueContext
  ) throws(CommandError) {
    key = flag.key
    let isLiteral = type.isLiteral(written, in: context)
    text = isLiteral ? written : trimmed(written)
    // A variable cannot be repeated like a flag. So in a variable, commas separate items even if
    // the type allows commas in a value.
    let isVariable = if case .variable = origin { true } else { false }
    let keepsCommas = isLiteral || (type.mayContainCommas && !isVariable)
    if text.isEmpty || (!keepsCommas && listItems(text).isEmpty) {
      throw .usage(key, "the value is empty; set it, or leave it out")
    }

    let isList = flag.isList && !keepsCommas
    let splitsWords =
      (isList || key == .consulHostPort) && !type.mayContainSpaces
      && leftoverSyntax(in: text) == nil
    // Allow line breaks only in a list of addresses. Any other multi-line value may be a secret,
    // which a later error would quote.
    let hasOnlyAddresses =
      splitsWords && listItems(text).allSatisfy { $0.contains(where: ".:".contains) }
    let spaces: [UInt8] = hasOnlyAddresses ? [0x09, 0x0A, 0x0D] : [0x09]
    if hasPEMBlock(text) || text.utf8.contains(where: { $0 < 0x20 && !spaces.contains($0) }) {
      throw .usage(key, "got PEM data or several lines; for a key or certificate, pass its path")
    }
    items = isList ? listItems(text, splitsWords: splitsWords) : [text]
  }

  /// The value of a counter, or 1 or 0 for a boolean.
  func count(isCounter: Bool) throws(CommandError) -> Int {
    if isCounter, let count = Count<0, 9>(argument: text) { return count.value }
    guard let boolean = Boolean(argument: text) else {
      throw invalid(text, expected: isCounter ? Count<0, 9>.expected : Boolean.expected, hint: nil)
    }
    return boolean.value ? 1 : 0
  }

  func invalid(_ item: String, expected: String, hint: String?) -> CommandError {
    // `quoted` hides a URL's password, which it finds by the `@` after it. A comma in the password
    // splits the URL into items, and the first item lacks the `@`. So pass the whole text if it has
    // an `@`.
    let shown = quoted(text.contains("@") ? text : item)
    let remedy = leftoverSyntax(in: text) ?? hint
    return .usage(key, "expected \(expected), got \(shown)" + (remedy.map { "; \($0)" } ?? ""))
  }
}
