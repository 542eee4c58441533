import ArgumentParser

/// The type of an option's value. It alone decides which spellings are valid, so they are the same
/// on the command line, in a variable and in an options file.
protocol OptionValue: ExpressibleByArgument, Declarable, Sendable {
  /// The placeholder in `--help`.
  static var valueName: String { get }
  /// Completes the message "expected …".
  static var expected: String { get }
  /// What the flag means without a value; nil if it needs one.
  static var implicitValue: String? { get }
  /// Whether a value may contain spaces. If not, white space separates the items of a list.
  static var mayContainSpaces: Bool { get }
  /// Whether a value may contain commas. Even then, commas separate the items of a list in an
  /// environment variable.
  static var mayContainCommas: Bool { get }

  /// Whether `text` is one value exactly as it stands, which must be neither trimmed nor split.
  static func isLiteral(_ text: String, in context: ValueContext) -> Bool
  /// A hint for the error message about an invalid value; nil if there is none.
  static func hint(forInvalid text: String) -> String?
  /// Expands a valid value for this host, such as `cred:NAME` to its path.
  static func resolve(_ text: String, of key: OptionKey, in context: ValueContext)
    throws(CommandError) -> String
}

extension OptionValue {
  static var kind: FlagSpec.Kind { .single(Self.self) }
  var canonicalTexts: [String] { [defaultValueDescription] }
  static var implicitValue: String? { nil }
  static var mayContainSpaces: Bool { false }
  static var mayContainCommas: Bool { false }

  static func isLiteral(_ text: String, in context: ValueContext) -> Bool { false }
  static func hint(forInvalid text: String) -> String? { nil }

  static func resolve(_ text: String, of key: OptionKey, in context: ValueContext)
    throws(CommandError) -> String
  {
    text
  }
}

/// What the meaning of a value can depend on.
struct ValueContext {
  /// systemd's `CREDENTIALS_DIRECTORY`.
  let credentialsDirectory: String?
  /// The working directory, if these are another process's settings. Nil leaves relative paths as
  /// they are.
  let workingDirectory: String?
  let fileExists: (_ path: String) -> Bool

  func isFile(_ path: String) -> Bool { fileExists(resolve(path)) }

  func resolve(_ path: String) -> String {
    guard let workingDirectory, !path.hasPrefix("/") else { return path }
    return workingDirectory + (workingDirectory.hasSuffix("/") ? "" : "/") + path
  }
}

/// Declares options by their help text; the value's type supplies the rest.
extension Option {
  init(wrappedValue: Value, _ help: String, short: Character? = nil) where Value: OptionValue {
    self.init(
      wrappedValue: wrappedValue, name: names(short),
      help: ArgumentHelp(help, valueName: Value.valueName))
  }

  init<T: OptionValue>(_ help: String, short: Character? = nil, valueName: String = T.valueName)
  where Value == T? {
    self.init(name: names(short), help: ArgumentHelp(help, valueName: valueName))
  }

  init<T: OptionValue>(
    wrappedValue: [T], _ help: String, short: Character? = nil, valueName: String = T.valueName
  ) where Value == [T] {
    self.init(
      wrappedValue: wrappedValue, name: names(short), help: ArgumentHelp(help, valueName: valueName)
    )
  }
}

private func names(_ short: Character?) -> NameSpecification {
  short.map { [.customShort($0), .long] } ?? .long
}
