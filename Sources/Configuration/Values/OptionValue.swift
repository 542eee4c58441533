import ArgumentParser

/// The type of an option's value. It alone decides which spellings are valid, so they are the same
/// on the command line, in a variable and in an options file.
protocol OptionValue: ExpressibleByArgument, Declarable, Sendable {
  /// The placeholder in `--help`.
  static var valueName: String { get }
  /// Completes the message "expected …".
  static var expected: String { get }
}

extension OptionValue {
  static var kind: FlagSpec.Kind { .single(Self.self) }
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
