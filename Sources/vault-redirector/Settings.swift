import Sys

/// What was set for this process, and where: on the command line, in a file that it names
/// (`@FILE`), or in the environment.
///
/// A file stands for its lines, which are read as if they were on the command line in its place.
struct Settings {
  /// Where a word is from.
  enum Place: Equatable {
    case environment
    case commandLine
    case file(String, line: Int)
  }

  /// A word as the parser gets it.
  struct Word {
    let text: String
    let place: Place
  }

  /// An option with its value, or Consul's address.
  struct Setting {
    /// The flag's long name; nil for Consul's address.
    let flag: String?
    let value: String?
    /// The word that it begins with.
    let word: Word
  }

  /// The arguments of the process.
  let arguments: [String]
  /// What the parser gets: first from the environment, then from the command line.
  private(set) var words: [Word]

  /// Reads no file yet.
  init(_ arguments: [String]) {
    self.arguments = arguments
    let end = arguments.firstIndex(of: "--") ?? arguments.endIndex
    words = (arguments[..<end].flatMap(Options.separated) + arguments[end...])
      .map { Word(text: $0, place: .commandLine) }
  }

  /// Replaces each `@FILE` by the words of that file.
  ///
  /// - Throws: the file, with the line if there is one, and what is wrong.
  mutating func readFiles() throws(StartupError) {
    guard arguments.contains(where: { $0.hasPrefix("@") }) else { return }
    var read: [Word] = []
    for (index, word) in words.enumerated() {
      let before = index == 0 ? "" : words[index - 1].text
      if before == "--" {
        read += words[index...]
        break
      }
      if word.text.hasPrefix("@"), !Options.awaitsValue(before) {
        read += try OptionFile.words(of: String(word.text.dropFirst()))
      } else {
        read.append(word)
      }
    }
    words = read
  }

  /// Adds the options that are only in the environment.
  ///
  /// - Throws: wrong use, with the name of the variable.
  mutating func addDefaults(from environment: [String: String]) throws(StartupError) {
    let defaults = try Options.defaults(from: environment, besides: flags)
    words = defaults.map { Word(text: $0, place: .environment) } + words
  }

  /// The long names of all flags that are set.
  var flags: Set<String> { Set(all.compactMap(\.flag)) }

  /// All settings in their order, also those that a later one replaces.
  var all: [Setting] {
    var found: [Setting] = []
    var rest = words[...]
    while let word = rest.popFirst() {
      if word.text == "--" {
        found += rest.map { Setting(flag: nil, value: $0.text, word: $0) }
        break
      }
      guard word.text.hasPrefix("-") else {
        found.append(Setting(flag: nil, value: word.text, word: word))
        continue
      }
      var (flag, value) = Options.split(word.text)
      if Options.awaitsValue(word.text), rest.first?.text.hasPrefix("-") == false {
        value = rest.removeFirst().text
      }
      found.append(Setting(flag: flag, value: value, word: word))
    }
    return found
  }
}

extension Settings {
  /// Adds the file and the line to an error that is about a setting from a file. Leaves out a key
  /// that was given in place of another value, which most errors quote.
  func located(_ error: StartupError) -> StartupError {
    let keys = all.compactMap(\.value).filter(looksLikeKey)
    let message = keys.reduce(error.message) { $0.replacing($1, with: "...") }
    let error = StartupError(exitCode: error.exitCode, message: message)
    guard words.contains(where: { $0.place.text != nil }) else { return error }
    // The option that is wrong comes first in a message, and others that it does not fit to follow.
    let named = all.compactMap { setting in
      Self.names(of: setting).compactMap { Self.place(of: $0, in: error.message) }.min()
        .map { (setting, at: $0) }
    }
    let first = named.map(\.at).min()
    let candidates = named.filter { $0.at == first }.map(\.0)
    // Of an option that is there several times, the one whose value is quoted.
    let wrong =
      candidates.last { setting in setting.value.map(error.message.contains) ?? false }
      ?? candidates.last { $0.word.place.text != nil }
    guard let place = wrong?.word.place.text else { return error }
    return StartupError(exitCode: error.exitCode, message: "\(place): \(error.message)")
  }

  /// The names that a message can have for a setting.
  private static func names(of setting: Setting) -> [String] {
    let word = setting.word.text
    guard let flag = setting.flag else { return ["CONSUL_HOST_PORT", "'\(word)'"] }
    return word.hasPrefix("--") ? [flag] : [flag, String(word.prefix(2))]
  }

  /// Where `name` begins in `message`, and is not only a part of another name.
  private static func place(of name: String, in message: String) -> String.Index? {
    message.ranges(of: name).first { range in
      let after = message[range.upperBound...].first
      return after != "-" && after?.isLetter != true
    }?.lowerBound
  }
}

extension Settings.Place {
  /// `FILE:LINE`; nil if it is from no file.
  var text: String? {
    if case .file(let path, let line) = self { "\(path):\(line)" } else { nil }
  }
}

/// A file with options, one on each line, as they are on the command line.
///
/// White space separates an option from its value. Quotes keep white space together, as in a shell,
/// and `#` begins a comment. No other character is special.
private enum OptionFile {
  /// Enough for thousands of options.
  static let bytesMax = 1 << 18

  /// - Throws: the file, with the line if there is one, and what is wrong.
  static func words(of path: String) throws(StartupError) -> [Settings.Word] {
    var found: [Settings.Word] = []
    let lines = try read(path).split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    for (index, line) in lines.enumerated() {
      let place = Settings.Place.file(path, line: index + 1)
      func wrong(_ reason: String) -> StartupError { .usage("\(path):\(index + 1)", reason) }
      guard var words = split(line) else { throw wrong("a quote has no end") }
      guard let text = words.first else { continue }
      if text.hasPrefix("@") { throw wrong("a file of options cannot name another one") }
      if !text.hasPrefix("-"), words.count > 1 || !isAddress(text) { throw wrong(reason(text)) }
      let options = Options.separated(text)
      let first = options.last ?? text
      if first == "--" { throw wrong("-- is for the command line alone") }
      let awaitsValue = Options.awaitsValue(first)
      // Otherwise the next line would be taken for the value.
      if awaitsValue, words.count == 1 { throw wrong("\(first): its value is missing") }
      if first.hasPrefix("--"), Options.flags[Options.split(first).flag] == nil {
        // The parser names an unknown option.
        words = [first]
      } else if words.count > (awaitsValue ? 2 : 1) {
        throw wrong("\(first): more follows; write one option on a line, and quotes around spaces")
      }
      found += (options + words.dropFirst()).map { Settings.Word(text: $0, place: place) }
    }
    return found
  }

  /// Whether a word can be Consul's address. Others are not shown: in a file that is not one of
  /// options, they may be secrets.
  private static func isAddress(_ word: String) -> Bool {
    word.contains(":") && !word.prefix { $0 != ":" }.contains("=")
  }

  /// Why a line without an option is wrong. Of a line `NAME=…`, as environment files have them, it
  /// tells the name.
  private static func reason(_ word: String) -> String {
    let name = word.prefix { $0 != "=" }
    let isVariable =
      name != word && name.contains("_")
      && name.utf8.allSatisfy {
        $0 == UInt8(ascii: "_") || (0x30...0x39).contains($0) || (0x41...0x5A).contains($0)
      }
    return isVariable
      ? "\(name): is a variable, and this file is for options: set it in the environment"
      : "neither an option nor Consul's address, as in 127.0.0.1:8500"
  }

  private static func read(_ path: String) throws(StartupError) -> String {
    do {
      return try FileContents(path: path, bytesMax: bytesMax).withBytes { bytes in
        // Some editors put a byte order mark before the text.
        let mark: [UInt8] = [0xEF, 0xBB, 0xBF]
        let text = bytes.indices.map { bytes[$0] }
        return String(decoding: text.starts(with: mark) ? text[3...] : text[...], as: UTF8.self)
      }
    } catch {
      let reason =
        switch error {
        case .unreadable(let code): "cannot be read: \(SystemError.text(of: code))"
        case .notRegular(let kind): "is \(kind) and not a regular file"
        case .tooLarge: "is too large: the limit is \(bytesMax) bytes"
        }
      throw StartupError(exitCode: .noInput, message: "\(redactedPath(path)): \(reason)")
    }
  }

  /// The words of a line without its comment; nil if a quote has no end.
  private static func split(_ line: Substring) -> [String]? {
    var words: [String] = []
    var word: String?
    var quote: Character?
    for character in line {
      if let open = quote {
        if character == open { quote = nil } else { word?.append(character) }
      } else if character == "\"" || character == "'" {
        quote = character
        word = word ?? ""
      } else if character.isWhitespace {
        if let word { words.append(word) }
        word = nil
      } else if character == "#", word == nil {
        break
      } else {
        word = (word ?? "") + String(character)
      }
    }
    if let word { words.append(word) }
    return quote == nil ? words : nil
  }
}
