import Sys

/// An argument that seems to contain several arguments, as when `ExecStart=` has `${OPTS}`, which
/// systemd does not split. A valid value can look the same, so this type only explains errors, and
/// never causes one.
struct JoinedArgument {
  /// The flag that the argument begins with or follows; nil if there is no known one.
  private let flag: String?
  private let firstWord: String

  /// - Parameter arguments: one option with its value, or Consul's address.
  /// - Returns: nil unless an argument has an option after its first word, as in `"-S -v"`.
  init?(withLaterOption arguments: ArraySlice<String>) {
    let laterWords = arguments.flatMap { Self.words(of: $0).dropFirst() }
    guard laterWords.contains(where: Self.isOption) else { return nil }
    self.init(arguments)
  }

  /// Like `init(withLaterOption:)`, but for arguments that the parser has rejected. Here an option
  /// without `=` also counts as joined if any word follows it in the same argument, as in
  /// `"-S 127.0.0.1:8500"`.
  init?(invalid arguments: ArraySlice<String>) {
    let words = Self.words(of: arguments.first ?? "")
    guard words.count > 1, Self.isOption(words[0]), !words[0].contains("=") else {
      self.init(withLaterOption: arguments)
      return
    }
    self.init(arguments)
  }

  private init(_ arguments: ArraySlice<String>) {
    firstWord = Self.words(of: arguments.first ?? "").first ?? ""
    flag = Self.flag(in: firstWord)
  }

  /// The message for the operator. It quotes only the flag, since the rest may hold a secret.
  var explanation: String {
    let cause =
      flag.map { "\($0): is in one argument with the words that follow it" }
      ?? "several options are in one argument"
    return cause + "; pass each as an argument of its own, in a systemd unit by writing $OPTS "
      + "instead of ${OPTS}"
  }

  /// Replaces the error's message, which may quote a secret, with `explanation`. The argument may
  /// not be joined after all, so the new message also gives the original error's cause. It omits a
  /// cause that cannot be described without quoting the value.
  func explaining(_ error: CommandError) -> CommandError {
    var explained = error
    explained.message = explanation
    if let reason = reason(for: error) { explained.message += ". As given, \(reason)" }
    return explained
  }

  private func reason(for error: CommandError) -> String? {
    switch error.cause {
    case .unreadableFile(let code): "the file cannot be read: \(SystemError.text(of: code))"
    case .rejectedByOpenSSL: "OpenSSL does not accept the value"
    case .unknownOption: unknownOption.map { "\($0) is an unknown option" }
    case nil: nil
    }
  }

  /// The name of the first word's option if the parser does not know it, and otherwise nil. The
  /// word is parsed alone, because a whole argument such as `"-S -v"` or `"--poll 7"` would count
  /// as unknown although its options are valid.
  private var unknownOption: String? {
    var words: ArraySlice = [firstWord]
    do {
      _ = try Token.removeFirst(from: &words)
    } catch {
      if case .unknownOption(let name) = error.cause { return name }
    }
    return nil
  }

  private static func words(of argument: String) -> [String] {
    argument.split(whereSeparator: \.isWhitespace).map(String.init)
  }

  private static func isOption(_ word: String) -> Bool {
    word.hasPrefix("-") && Token.isOption(word)
  }

  private static func flag(in word: String) -> String? {
    guard isOption(word) else { return nil }
    let longName = String(word.prefix { $0 != "=" })
    if FlagSpec.all[longName] != nil { return longName }
    guard let letter = word.dropFirst().first, FlagSpec.letters[letter] != nil else { return nil }
    return "-\(letter)"
  }
}
