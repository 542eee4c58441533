import ArgumentParser

/// A flag's name and the shape of its value, derived from the declarations in `Options`.
struct FlagSpec: Sendable {
  enum Kind: Sendable {
    case boolean, counter
    case single(any OptionValue.Type)
    case list(any OptionValue.Type)
  }

  static let variablePrefix = "VAULT_REDIRECTOR_"
  static let consulAddress = FlagSpec(key: .consulHostPort, kind: .single(String.self))

  static let all: [String: FlagSpec] = {
    let groups = Mirror(reflecting: Options()).children.compactMap { $0.value as? any Group }
    let declared = groups.flatMap { $0.members }.compactMap { label, value in
      (value as? any Declarable).map { FlagSpec(key: key(of: label), kind: type(of: $0).kind) }
    }
    let flags = declared + [FlagSpec(key: .help, kind: .boolean)]
    return Dictionary(uniqueKeysWithValues: flags.map { ($0.name, $0) })
  }()

  /// The short flags, which are those of the Python vault-redirector 0.2.0. A long name may be
  /// abbreviated, as in `--poll`, only if its flag is in this table. ArgumentParser does not expose
  /// short names, so a test compares this table with `--help`.
  static let letters: [Character: OptionKey] = [
    "h": .help, "v": .verbose, "l": .logDisable, "V": .version, "S": .https,
    "I": .ip, "p": .pollInterval, "P": .port, "c": .certPath, "k": .keyPath,
    "C": .checkid,
  ]

  let key: OptionKey
  let kind: Kind

  var name: String { key.name }
  var isList: Bool { if case .list = kind { true } else { false } }
  var isCounter: Bool { if case .counter = kind { true } else { false } }

  /// The flag's environment variable. `--help` and `--version` have none: a service with such a
  /// variable would print the text and exit successfully, without serving.
  var variable: String? {
    if key == .help || key == .version { return nil }
    return Self.variablePrefix + name.dropFirst(2).uppercased().map { $0 == "-" ? "_" : $0 }
  }

  /// Nil for a boolean or a counter.
  var valueType: (any OptionValue.Type)? {
    switch kind {
    case .boolean, .counter: nil
    case .single(let type), .list(let type): type
    }
  }

  /// - Parameter label: a property wrapper's label in a `Mirror`, such as `_maxHead`.
  private static func key(of label: String?) -> OptionKey {
    guard let key = OptionKey(rawValue: String((label ?? "").dropFirst())) else {
      preconditionFailure("OptionKey has no case for \(label ?? "")")
    }
    return key
  }
}

/// A hint with the candidate that is closest to a mistyped name.
func suggestion(for name: String, among candidates: some Sequence<String>) -> String {
  let distances = candidates.map { (Array($0.utf8).difference(from: Array(name.utf8)).count, $0) }
  guard let (distance, best) = distances.min(by: <), distance <= 4 else { return "see --help" }
  return "did you mean \(best)?"
}

/// A type that `Options` can declare. It determines the flag's `FlagSpec.Kind`.
protocol Declarable {
  static var kind: FlagSpec.Kind { get }
  /// The value as normalised texts, for comparisons: equal values have equal texts.
  var canonicalTexts: [String] { get }
}

extension Optional: Declarable where Wrapped: OptionValue {
  static var kind: FlagSpec.Kind { .single(Wrapped.self) }
  var canonicalTexts: [String] { self?.canonicalTexts ?? [] }
}

extension Array: Declarable where Element: OptionValue {
  static var kind: FlagSpec.Kind { .list(Element.self) }
  var canonicalTexts: [String] { flatMap(\.canonicalTexts) }
}

extension Option: Declarable where Value: Declarable {
  static var kind: FlagSpec.Kind { Value.kind }
  var canonicalTexts: [String] { wrappedValue.canonicalTexts }
}

extension Flag: Declarable {
  static var kind: FlagSpec.Kind { Value.self == Int.self ? .counter : .boolean }
  var canonicalTexts: [String] { ["\(wrappedValue)"] }
}

extension Options {
  func canonicalTexts(of key: OptionKey) -> [String] {
    let groups = Mirror(reflecting: self).children.compactMap { $0.value as? any Group }
    let member = groups.flatMap { $0.parsedMembers }.first { $0.label == "_" + key.rawValue }
    guard let flag = member?.value as? any Declarable else {
      preconditionFailure("Options declares no flag \(key)")
    }
    return flag.canonicalTexts
  }
}

private protocol Group {
  var members: Mirror.Children { get }
  var parsedMembers: Mirror.Children { get }
}

extension OptionGroup: Group {
  fileprivate var members: Mirror.Children { Mirror(reflecting: Value()).children }
  fileprivate var parsedMembers: Mirror.Children { Mirror(reflecting: wrappedValue).children }
}
