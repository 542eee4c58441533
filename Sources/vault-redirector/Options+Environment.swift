import ArgumentParser

/// Reads every flag from the variable `VAULT_REDIRECTOR_<FLAG>`, in capitals and with `_` for `-`.
extension Options {
  private static let prefix = "VAULT_REDIRECTOR_"

  /// Converts the environment to command-line arguments. The names and types of the flags come from
  /// the declarations of the options.
  ///
  /// - Parameter given: the flags on the command line. They win, and their variables are not looked
  ///   at.
  /// - Throws: wrong use, with the name of the variable.
  static func defaults(
    from environment: [String: String], besides given: Set<String>
  ) throws(StartupError) -> [String] {
    var variables = environment.filter { name, value in
      name.hasPrefix(prefix) && !isOfKubernetes(name, value)
    }
    if variables.isEmpty { return [] }
    var arguments: [String] = []
    for property in properties {
      // The positional argument has no flag, and `--version` no variable: a service that prints its
      // version and exits would look as if it had served.
      guard let label = property.label, !(property.value is Argument<String?>), label != "_version"
      else { continue }
      let words = words(label)
      let flag = "--" + words.joined(separator: "-")
      let name = prefix + words.joined(separator: "_").uppercased()
      guard let value = variables.removeValue(forKey: name), !given.contains(flag) else { continue }
      // An empty value, or a list of empty values, is an error: it could be meant to switch
      // something off, such as the CAs of clients.
      guard !value.allSatisfy({ $0 == "," || $0.isWhitespace }) else {
        throw .usage(name, "is set, and empty: give it a value, or unset it")
      }
      switch property.value {
      case is Flag<Bool>:
        guard let isTrue = isTrue(value) else { throw .usage(name, "neither true nor false") }
        if isTrue { arguments.append(flag) }
      case is Flag<Int>:
        guard let count = Int(value), (0...9).contains(count) else {
          throw .usage(name, "not a number from 0 to 9")
        }
        arguments += Array(repeating: flag, count: count)
      case is Option<[String]>:
        arguments += value.split(separator: ",").map { "\(flag)=\(trimmed($0))" }
      default:
        arguments.append("\(flag)=\(value)")
      }
    }
    // An unknown name is an error, because its author believes that the setting is in force.
    if let unknown = variables.keys.min() {
      throw .usage(unknown, "no option has this name; --help lists them")
    }
    return arguments
  }

  /// `text` without white space at both ends.
  static func trimmed(_ text: Substring) -> Substring {
    var text = text.drop(while: \.isWhitespace)
    while text.last?.isWhitespace == true { text.removeLast() }
    return text
  }

  /// The properties of all options.
  private static var properties: [Mirror.Child] {
    let groups: [any ParsableArguments] = [
      InheritedOptions(), ListeningOptions(), TLSOptions(), DiscoveryOptions(), LimitOptions(),
    ]
    return groups.flatMap { Mirror(reflecting: $0).children }
  }

  /// What a flag takes.
  enum Values { case none, one, list }

  /// All flags by their long names, except `--help`.
  static let flags: [String: Values] = Dictionary(
    uniqueKeysWithValues: properties.compactMap { property in
      let flag = "--" + words(property.label ?? "").joined(separator: "-")
      return switch property.value {
      case is Argument<String?>: nil
      case is Flag<Bool>, is Flag<Int>: (flag, .none)
      case is Option<[String]>: (flag, .list)
      default: (flag, .one)
      }
    })

  /// Whether an option may be given several times.
  static func isRepeatable(_ flag: String) -> Bool {
    flags[flag] != .one || InheritedOptions.lettersWithValue.values.contains(flag)
  }

  /// The words that the parser gets for one: each has one option. As in 0.2.0, a value may follow
  /// several letters (`-SP8443`), and the beginning of a long name of that program's is enough if
  /// no other one has it (`--poll 7`). The parser knows neither. `--check` could be meant for
  /// `--check-config`, and must not begin to serve.
  static func separated(_ word: String) -> [String] {
    if word.hasPrefix("--") {
      let name = word.prefix { $0 != "=" }
      let names = InheritedOptions.names.filter { $0.hasPrefix(name) }
      guard flags[String(name)] == nil, names.count == 1, !"--check-config".hasPrefix(name)
      else { return [word] }
      return [names[0] + word.dropFirst(name.count)]
    }
    guard word.hasPrefix("-"), word.count > 2 else { return [word] }
    var found: [String] = []
    var letters = word.dropFirst()
    while let letter = letters.popFirst() {
      if InheritedOptions.lettersWithValue[letter] != nil, let next = letters.first {
        return found + ["-\(letter)=\(next == "=" ? letters.dropFirst() : letters)"]
      }
      let isKnown = InheritedOptions.letters[letter] != nil && letters.first != "="
      // The parser names an unknown letter.
      guard isKnown || letters.isEmpty else { return found + ["-\(letter)\(letters)"] }
      found.append("-\(letter)")
    }
    return found
  }

  /// The flag of a word that begins with a dash, by its long name, and the value if it is in the
  /// same word. The word is one that `separated` has returned.
  static func split(_ word: String) -> (flag: String, value: String?) {
    let name = word.prefix { $0 != "=" }
    let value = word.firstIndex(of: "=").map { String(word[word.index(after: $0)...]) }
    guard name.count == 2, let letter = name.last else { return (String(name), value) }
    let flag = InheritedOptions.letters[letter] ?? InheritedOptions.lettersWithValue[letter]
    return (flag ?? String(name), value)
  }

  /// Whether a word is an option whose value is the next word.
  static func awaitsValue(_ word: String) -> Bool {
    guard word.hasPrefix("-") else { return false }
    let (flag, value) = split(word)
    return value == nil && flags[flag, default: .none] != .none
  }

  /// The words of an option's name: `max` and `head` for `_maxHead`, the property of `--max-head`.
  private static func words(_ label: String) -> [String] {
    // By bytes: each start does this for each option, and Unicode's tables are slow to load.
    var words: [[UInt8]] = [[]]
    for letter in label.utf8.dropFirst() {
      if (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(letter) { words.append([]) }
      words[words.count - 1].append(letter | 0x20)
    }
    return words.map { String(decoding: $0, as: UTF8.self) }
  }

  /// True where the environment asks for `--check-config`.
  static func asksForCheck(_ environment: [String: String]) -> Bool {
    environment[prefix + "CHECK_CONFIG"].flatMap(isTrue) ?? false
  }

  private static func isTrue(_ value: String) -> Bool? {
    switch value.lowercased() {
    case "1", "true", "yes", "on": true
    case "0", "false", "no", "off": false
    default: nil
    }
  }

  /// True for the variables that Kubernetes sets for a service whose name is vault-redirector, or
  /// begins with it, as vault-redirector-metrics does: `…_SERVICE_HOST`, `…_SERVICE_PORT_HTTPS`,
  /// `…_PORT=tcp://10.0.0.1:8080`, `…_PORT_443_TCP_ADDR` and similar ones.
  private static func isOfKubernetes(_ name: String, _ value: String) -> Bool {
    let protocols = ["TCP", "UDP", "SCTP"]
    let words = name.dropFirst(prefix.count).split(
      separator: "_", omittingEmptySubsequences: false
    ).map { String($0) }
    return words.indices.contains { index in
      let rest = Array(words[(index + 1)...])
      switch (words[index], rest.count) {
      case ("SERVICE", 1...): return rest == ["HOST"] || rest[0] == "PORT"
      case ("PORT", 0): return protocols.contains { value.hasPrefix($0.lowercased() + "://") }
      case ("PORT", 2...3):
        return UInt16(rest[0]) != nil && protocols.contains(rest[1])
          && (rest.count == 2 || ["PROTO", "PORT", "ADDR"].contains(rest[2]))
      default: return false
      }
    }
  }
}
