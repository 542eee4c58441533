/// An argument that seems to hold several, as when `ExecStart=` has `${OPTS}`, which systemd does not
/// split. That is only a guess, so it explains an error, and never causes one.
struct JoinedArgument {
  /// The flag that the argument begins with or follows; nil if there is no known one.
  private let flag: String?

  /// - Parameter arguments: one option with its value, or Consul's address.
  /// - Returns: nil unless a later word in one of them looks like an option.
  init?(withLaterOption arguments: ArraySlice<String>) {
    let laterWords = arguments.flatMap { Self.words(of: $0).dropFirst() }
    guard laterWords.contains(where: Self.isOption) else { return nil }
    self.init(flag: Self.flag(leading: arguments))
  }

  /// For arguments that cannot be parsed. There, `-S 127.0.0.1:8500` counts too.
  init?(invalid arguments: ArraySlice<String>) {
    let words = Self.words(of: arguments.first ?? "")
    guard words.count > 1, Self.isOption(words[0]), !words[0].contains("=") else {
      self.init(withLaterOption: arguments)
      return
    }
    self.init(flag: Self.flag(leading: arguments))
  }

  private init(flag: String?) {
    self.flag = flag
  }

  /// It quotes nothing but the flag, since the rest may hold a secret.
  var explanation: String {
    let cause =
      flag.map { "\($0): is in one argument with the words that follow it" }
      ?? "several options are in one argument"
    return cause + "; pass each as an argument of its own, in a systemd unit by writing $OPTS "
      + "instead of ${OPTS}"
  }

  /// The same error, with the explanation in place of its message.
  func explaining(_ error: CommandError) -> CommandError {
    var explained = error
    explained.message = explanation
    return explained
  }

  private static func words(of argument: String) -> [String] {
    argument.split(whereSeparator: \.isWhitespace).map(String.init)
  }

  private static func isOption(_ word: String) -> Bool {
    word.hasPrefix("-") && Token.isOption(word)
  }

  private static func flag(leading arguments: ArraySlice<String>) -> String? {
    guard let word = words(of: arguments.first ?? "").first, isOption(word) else { return nil }
    let longName = String(word.prefix { $0 != "=" })
    if FlagSpec.all[longName] != nil { return longName }
    guard let letter = word.dropFirst().first, FlagSpec.letters[letter] != nil else { return nil }
    return "-\(letter)"
  }
}
