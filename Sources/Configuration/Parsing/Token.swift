import Sys

/// A flag with its value as written. The syntax is that of argparse, which the Python
/// vault-redirector 0.2.0 used. ArgumentParser would reject forms such as `-SP8443` and `--poll 7`.
struct Token {
  let flag: FlagSpec
  var value: String?

  /// Removes one option with its value, or Consul's address, from the front of `words`. Combined
  /// short flags, such as `-Sv`, give several tokens.
  static func removeFirst(from words: inout ArraySlice<String>) throws(CommandError) -> [Token] {
    guard let word = words.popFirst() else { return [] }
    guard isOption(word) else { return [Token(flag: .consulAddress, value: word)] }
    var tokens: [Token]
    do {
      try checkTyping(word)
      tokens = word.hasPrefix("--") ? [try long(word)] : try short(word)
    } catch {
      // Drop the word after an unknown option, so that no error quotes it: it may be a secret
      // value.
      if let next = words.first, !isOption(next) { words.removeFirst() }
      throw error
    }
    if let last = tokens.last, last.value == nil, let next = words.first, last.acceptsValue(next) {
      tokens[tokens.count - 1].value = words.removeFirst()
    }
    return tokens
  }

  /// Whether a word looks like an option. `-1` and `-----BEGIN` count as values, so that
  /// `--port -1` is reported as an invalid port rather than an unknown option.
  static func isOption(_ word: String) -> Bool {
    if word.prefix(2).contains(where: isTypographicDash) { return true }
    guard word.hasPrefix("-"), word != "-" else { return false }
    return word.dropFirst(word.hasPrefix("--") ? 2 : 1).first?.isLetter != false
  }

  /// Hyphens, dashes and the minus sign, which wikis and word processors put in place of `-`.
  private static func isTypographicDash(_ character: Character) -> Bool {
    !character.isASCII
      && character.unicodeScalars.contains {
        (0x2010...0x2015).contains($0.value) || $0.value == 0x2212
      }
  }

  /// Throws for a typographic dash, or for a space right after a long option's name, as in
  /// `"--port 80"`. The error omits the value, which may be a secret.
  private static func checkTyping(_ word: String) throws(CommandError) {
    let name = String(word.prefix { $0 != "=" && !$0.isWhitespace })
    if name.prefix(name.hasPrefix("-") && !name.hasPrefix("--") ? 2 : .max).contains(
      where: isTypographicDash)
    {
      throw .usage(
        redacted(name), "has a typographic dash, as when copied from a page; type - instead")
    }
    if FlagSpec.all[name] != nil, word.dropFirst(name.count).first?.isWhitespace == true {
      throw .usage(
        name, "is in one argument with what follows it; write \(name)=VALUE, or two arguments")
    }
  }

  private func acceptsValue(_ next: String) -> Bool {
    if Self.isOption(next) { return false }
    // If a flag's value is optional, the next word may be Consul's address or an `@FILE` instead.
    // That address has a colon, so a word with a colon is not taken as the value.
    return switch flag.kind {
    case .counter: false
    case .boolean: Boolean(argument: next) != nil
    case .single(let type) where type.implicitValue != nil:
      !next.contains(":") && !next.hasPrefix("@")
    case .single, .list: true
    }
  }

  private static func long(_ word: String) throws(CommandError) -> Token {
    let name = String(word.prefix { $0 != "=" })
    let matches = FlagSpec.letters.values.map(\.name).filter { $0.hasPrefix(name) }
    // Do not accept `--check` as short for `--checkid`. The operator may mean `--check-config`, and
    // would start a server by mistake.
    let isAbbreviation = matches.count == 1 && !OptionKey.checkConfig.name.hasPrefix(name)
    guard let flag = FlagSpec.all[name] ?? (isAbbreviation ? FlagSpec.all[matches[0]] : nil) else {
      let shown = String(name.prefix { !$0.isWhitespace })
      throw .unknownOption(shown, advice: suggestion(for: name, among: FlagSpec.all.keys))
    }
    return Token(flag: flag, value: name == word ? nil : String(word.dropFirst(name.count + 1)))
  }

  private static func short(_ word: String) throws(CommandError) -> [Token] {
    // Catch a long option with one dash, as the `vault` CLI takes it. Otherwise `-cert-path=x`
    // would mean `-c ert-path=x`.
    let name = String(word.prefix { $0 != "=" })
    if FlagSpec.all["-" + name] != nil {
      throw .usage(name, "a long option needs two dashes: write -\(name)")
    }
    if name != word, name.dropFirst().contains("-"),
      name.allSatisfy({ $0.isLowercase || $0 == "-" })
    {
      throw .unknownOption(name, advice: "a long option needs two dashes")
    }
    var tokens: [Token] = []
    var rest = word.dropFirst()
    repeat {
      let letter = rest.popFirst() ?? "-"
      guard let flag = FlagSpec.letters[letter]?.flag else {
        throw .unknownOption("-\(letter)", advice: "a long option needs two dashes")
      }
      if rest.first == "=" || (flag.valueType != nil && !rest.isEmpty) {
        return tokens + [
          Token(flag: flag, value: String(rest.dropFirst(rest.first == "=" ? 1 : 0)))
        ]
      }
      tokens.append(Token(flag: flag))
    } while !rest.isEmpty
    return tokens
  }
}
