import ArgumentParser
import TLS

/// A value from a fixed set of words, in any case. Help and shell completion list them.
protocol Choice: OptionValue {}

extension Choice {
  static var valueName: String { "word" }
  static var expected: String { "one of " + allValueStrings.joined(separator: ", ") }
  static var defaultCompletionKind: CompletionKind { .list(allValueStrings) }
}

/// A case of an enum, by its raw value.
struct Word<Value: CaseIterable & RawRepresentable<String> & Sendable>: Choice {
  static var allValueStrings: [String] { Value.allCases.map { $0.rawValue } }
  let value: Value
  var defaultValueDescription: String { value.rawValue }
}

extension Word {
  init?(argument: String) {
    // Any spelling of false, such as `no` or `0`, means `off`.
    let word = Boolean(argument: argument)?.value == false ? "off" : argument.lowercased()
    guard let value = Value(rawValue: word) else { return nil }
    self.value = value
  }
}

/// The spellings of every boolean, including those of Go's `strconv.ParseBool`.
struct Boolean: Choice {
  static let allValueStrings = ["on", "off"]
  static let expected = "true or false, on or off, yes or no, 1 or 0"
  static let implicitValue: String? = "on"
  let value: Bool
  var defaultValueDescription: String { value ? "on" : "off" }
}

extension Boolean {
  init?(argument: String) {
    switch argument.lowercased() {
    case "true", "t", "on", "yes", "1": value = true
    case "false", "f", "off", "no", "0": value = false
    default: return nil
    }
  }
}

/// `1.3`, or Vault's `tls13`, or nginx's `TLSv1.3`.
struct ProtocolVersion: Choice {
  static var allValueStrings: [String] { TLSVersion.allCases.map(\.label) }
  let value: TLSVersion

  init?(argument: String) {
    let word = argument.lowercased().filter { !"._ ".contains($0) }
    let match = TLSVersion.allCases.first { version in
      ["", "tls", "tlsv"].contains { $0 + version.label.filter(\.isNumber) == word }
    }
    guard let match else { return nil }
    value = match
  }
}
