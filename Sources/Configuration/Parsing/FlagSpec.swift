import ArgumentParser

/// A flag's name and the shape of its value, derived from the declarations in `Options`.
struct FlagSpec: Sendable {
  enum Kind: Sendable {
    case boolean, counter
    case single(any OptionValue.Type)
    case list(any OptionValue.Type)
  }

  static let variablePrefix = "VAULT_REDIRECTOR_"
  static let consulAddress = FlagSpec(name: "CONSUL_HOST_PORT", kind: .single(String.self))

  /// All flags by their long names.
  static let all: [String: FlagSpec] = {
    let groups = Mirror(reflecting: Options()).children.compactMap { $0.value as? any Group }
    let declared = groups.flatMap { $0.members }.compactMap { label, value in
      (value as? any Declarable).map { FlagSpec(name: name(of: label), kind: type(of: $0).kind) }
    }
    let flags = declared + [FlagSpec(name: "--help", kind: .boolean)]
    return Dictionary(uniqueKeysWithValues: flags.map { ($0.name, $0) })
  }()

  /// The flags of 0.2.0, which alone have letters and abbreviations. ArgumentParser does not expose
  /// short names; a test compares these with `--help`.
  static let letters: [Character: String] = [
    "h": "--help", "v": "--verbose", "l": "--log-disable", "V": "--version", "S": "--https",
    "I": "--ip", "p": "--poll-interval", "P": "--port", "c": "--cert-path", "k": "--key-path",
    "C": "--checkid",
  ]

  let name: String
  let kind: Kind

  /// Nil for `--help` and `--version`: a service that printed them would exit as if it had served.
  var variable: String? {
    if name == "--help" || name == "--version" { return nil }
    return Self.variablePrefix + name.dropFirst(2).uppercased().map { $0 == "-" ? "_" : $0 }
  }

  /// Nil for a boolean or a counter.
  var valueType: (any OptionValue.Type)? {
    switch kind {
    case .boolean, .counter: nil
    case .single(let type), .list(let type): type
    }
  }

  /// `--max-head` for `_maxHead`. By bytes, since Unicode's tables are slow to load at startup.
  private static func name(of label: String?) -> String {
    let bytes = (label ?? "").utf8.dropFirst().flatMap { byte in
      (0x41...0x5A).contains(byte) ? [UInt8(ascii: "-"), byte | 0x20] : [byte]
    }
    return "--" + String(decoding: bytes, as: UTF8.self)
  }
}

/// A hint with the candidate that is closest to a mistyped name.
func suggestion(for name: String, among candidates: some Sequence<String>) -> String {
  let distances = candidates.map { (Array($0.utf8).difference(from: Array(name.utf8)).count, $0) }
  guard let (distance, best) = distances.min(by: <), distance <= 4 else { return "see --help" }
  return "did you mean \(best)?"
}

/// A type from which the shape of a flag's value follows.
protocol Declarable {
  static var kind: FlagSpec.Kind { get }
}

extension Optional: Declarable where Wrapped: OptionValue {
  static var kind: FlagSpec.Kind { .single(Wrapped.self) }
}

extension Array: Declarable where Element: OptionValue {
  static var kind: FlagSpec.Kind { .list(Element.self) }
}

extension Option: Declarable where Value: Declarable {
  static var kind: FlagSpec.Kind { Value.kind }
}

extension Flag: Declarable {
  static var kind: FlagSpec.Kind { Value.self == Int.self ? .counter : .boolean }
}

private protocol Group {
  var members: Mirror.Children { get }
}

extension OptionGroup: Group {
  fileprivate var members: Mirror.Children { Mirror(reflecting: Value()).children }
}
