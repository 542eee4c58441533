import ArgumentParser
import Sys

/// The options as written on the command line. `Configuration` checks them and interprets them.
struct Options: ParsableCommand {
  @OptionGroup(title: "As in vault-redirector 0.2.0") var inherited: InheritedOptions
  @OptionGroup(title: "Listening") var listening: ListeningOptions
  @OptionGroup(title: "TLS") var tls: TLSOptions
  @OptionGroup(title: "Finding the active node") var discovery: DiscoveryOptions
  @OptionGroup(title: "Limits and deadlines") var limits: LimitOptions

  /// What a command line asks for.
  enum Request {
    /// Print this text and exit.
    case show(String)
    /// Check these options and the files that they name, and exit. The failure is an error that was
    /// found while reading the command line.
    case check(Result<Options, StartupError>)
    /// Ask once which node is active, and exit.
    case printTarget(Options)
    /// Serve clients.
    case run(Options)
  }

  static let configuration = CommandConfiguration(
    commandName: "vault-redirector",
    abstract: "Redirects every request to the active node of a Vault or OpenBao cluster.",
    discussion: """
      Every option can come from the environment as well: --port from VAULT_REDIRECTOR_PORT, and \
      so on. @FILE stands for the options in that file, one on each line; # begins a comment. \
      Signals: SIGTERM and SIGINT finish what is in flight and exit, a second one exits at \
      once; SIGHUP reads certificates, keys and tokens again; SIGUSR1 and SIGUSR2 turn the log on \
      and off.
      """)

  /// Reads the command line with the files that it names, and takes the options that are not on it
  /// from the environment. Afterwards `settings` has all of them.
  ///
  /// - Throws: one line that names the option, with the exit code for wrong use.
  static func parse(
    _ settings: inout Settings, environment: [String: String]
  ) throws(StartupError) -> Request {
    // These two win, whatever else is on the command line, or in the environment.
    let flags = settings.arguments.prefix { $0 != "--" }
    if flags.contains("--help") || flags.contains("-h") { return .show(helpMessage()) }
    if flags.contains("--version") || flags.contains("-V") { return .show(Version.text) }
    // With `--check-config`, an error is printed in the report on standard output.
    func isCheck() -> Bool {
      settings.flags.contains("--check-config") || asksForCheck(environment)
    }
    do {
      try settings.readFiles()
    } catch {
      if isCheck() { return .check(.failure(error)) }
      throw error
    }
    try settings.addDefaults(from: environment)
    do {
      let words = settings.words.map(\.text)
      try refuseContents(words)
      try refuseEmptyValues(words)
      try refuseUnknownLetters(words)
      try refuseRepeated(settings)
      let options = try parse(words)
      if options.inherited.version { return .show(Version.text) }
      try options.refuseIneffective(
        settings.flags, beside: ActivatedSocket.all(environment: environment))
      if options.tls.checkConfig { return .check(.success(options)) }
      return options.discovery.printTarget ? .printTarget(options) : .run(options)
    } catch {
      if exitCode(for: error) == .success { return .show(fullMessage(for: error)) }
      let line = line(message(for: error), settings)
      let wrongUse = StartupError(exitCode: .usage, message: line)
      if isCheck() { return .check(.failure(wrongUse)) }
      throw wrongUse
    }
  }

  /// An error for each value that its option does not take. The parser stops at the first one.
  static func wrongValues(_ settings: Settings) -> [StartupError] {
    settings.all.compactMap { setting in
      guard let flag = setting.flag, flags[flag] != nil, let value = setting.value, !value.isEmpty
      else { return nil }
      let word = setting.word.text
      let words = awaitsValue(word) ? [word, value] : [word]
      do {
        try refuseContents(words)
        _ = try parse(words)
        return nil
      } catch {
        return StartupError(exitCode: .usage, message: line(message(for: error), settings))
      }
    }
  }

  /// Refuses a word such as `-hold`, in which the parser would find `-h`, and exit with success.
  private static func refuseUnknownLetters(_ words: [String]) throws {
    for name in words.prefix(while: { $0 != "--" }).map({ $0.prefix { $0 != "=" } })
    where name.hasPrefix("-") && !name.hasPrefix("--") && name.count > 2 && name.contains("h") {
      // The rest of an unknown word may be a secret.
      let shown = flags["-\(name)"] != nil || name == "-help" ? name : name.prefix(2)
      throw ValidationError("Unknown option '\(shown)'. A long name begins with two dashes.")
    }
  }

  /// Refuses `--option=` and `-o=`, for which the parser would take the next word as the value, and
  /// an empty word after an option.
  private static func refuseEmptyValues(_ words: [String]) throws {
    for (word, next) in zip(words, words.dropFirst() + ["--"]) where word.hasPrefix("-") {
      if word == "--" { return }
      guard (split(word).value ?? next).isEmpty else { continue }
      throw ValidationError(
        "\(word.prefix { $0 != "=" }): an empty value follows: fill it in, or leave it out")
    }
  }

  /// Refuses a value that may be a key where the name of its file belongs: a PEM block, or several
  /// lines, which no option needs. Other messages quote what is wrong.
  private static func refuseContents(_ words: [String]) throws {
    for (word, before) in zip(words, [""] + words)
    where hasPEMBlock(word) || trimmed(word[...]).utf8.contains(where: { $0 < 0x20 }) {
      // `--key-path=…`, `-k=…`, or the word before. The key itself begins with dashes, too.
      let flag = [word.prefix { $0 != "=" }, before[...]].first { name in
        name.hasPrefix("-") && name.contains(where: \.isLetter)
          && name.allSatisfy { $0.isLetter || $0 == "-" }
      }
      throw ValidationError(
        "\(flag ?? "command line"): a key, or several lines, in place of a name")
    }
  }

  /// Refuses an option that is given twice and takes one value: all but the last one would be
  /// dropped without a word. In vault-redirector 0.2.0 this was allowed, and still is for its own.
  private static func refuseRepeated(_ settings: Settings) throws {
    var seen: Set<String> = []
    let repeated = settings.all.compactMap(\.flag).first { flag in
      !seen.insert(flag).inserted && !isRepeatable(flag)
    }
    if let repeated { throw ValidationError("\(repeated): is given twice, and takes one value") }
  }

  /// The parser's message in one line. It quotes wrong words. They can be secrets, and an address
  /// can have a password before its `@`.
  private static func line(_ message: String, _ settings: Settings) -> String {
    var line = message.split(whereSeparator: \.isNewline).joined(separator: " ")
    for setting in settings.all {
      guard let value = setting.value, line.contains("'\(value)'") else { continue }
      // Files have lines that were not meant for this program.
      if setting.flag == nil, setting.word.place.text != nil {
        return "CONSUL_HOST_PORT: is given twice; separate several addresses by commas"
      }
      if value.utf8.count >= 20, !value.contains("@") {
        line = line.replacing(value, with: redactedPath(value))
      }
    }
    // An unknown letter, and what was meant to be its value.
    for word in settings.words.map(\.text) where word.count > 2 && !word.hasPrefix("--") {
      if word.hasPrefix("-") { line = line.replacing("'\(word)'", with: "'\(word.prefix(2))'") }
    }
    guard let at = line.lastIndex(of: "@"), let quote = line[..<at].firstIndex(of: "'") else {
      return line
    }
    return line[...quote] + "..." + line[at...]
  }
}

/// The options of the Python program `vault-redirector` 0.2.0, with the same names and meanings.
struct InheritedOptions: ParsableArguments {
  @Flag(
    name: .shortAndLong,
    help: "Log more: once for information, twice for debugging. (default: warnings and errors)")
  var verbose: Int

  @Flag(
    name: [.customShort("l"), .long],
    help: "Log nothing once the start is over, until SIGUSR1 turns the log on.")
  var logDisable = false

  @Flag(
    name: [.customShort("V"), .long],
    help: "Show the versions of this program, of Swift and of OpenSSL, and exit.")
  var version = false

  @Flag(name: [.customShort("S"), .long], help: "Redirect clients to https. (default: http)")
  var https = false

  @Flag(
    name: [.customShort("I"), .long],
    help: "Redirect clients to the node's IP address. (default: its node name in Consul)")
  var ip = false

  @Option(
    name: [.customShort("p", allowingJoined: true), .long],
    help: "Seconds between two queries where Consul cannot keep one open until something changes.")
  var pollInterval = Duration.seconds(5)

  @Option(
    name: [.customShort("P", allowingJoined: true), .long],
    help: "Port to listen on; 0 lets the kernel choose one.", in: 0...UInt16.max)
  var port: UInt16 = 8080

  @Option(
    name: [.customShort("c", allowingJoined: true), .long],
    help: ArgumentHelp(
      "PEM file with the certificate chain, leaf first; repeatable, for ECDSA and RSA. "
        + "(default: none, the port speaks plain HTTP)", valueName: "file"),
    completion: .file())
  var certPath: [String] = []

  @Option(
    name: [.customShort("k", allowingJoined: true), .long],
    help: ArgumentHelp(
      "PEM file with the certificate's private key, not encrypted; one for each --cert-path.",
      valueName: "file"),
    completion: .file())
  var keyPath: [String] = []

  @Option(
    name: [.customShort("C", allowingJoined: true), .long],
    help: ArgumentHelp(
      "ID of the check in Consul that passes on the active node alone. (default: the tag decides)",
      valueName: "id"))
  var checkid: String?

  @Argument(
    help: ArgumentHelp(
      "Consul's address: host:port, http://…, https://… or unix://…; separate several by commas.",
      valueName: "CONSUL_HOST_PORT"))
  var consulHostPort: String?

  /// The letters of the flags above that take no value, and of those that take one. The library
  /// tells them only in the text of the help, which takes longer than all else that reads options.
  static let letters: [Character: String] = [
    "v": "--verbose", "l": "--log-disable", "V": "--version", "S": "--https", "I": "--ip",
  ]
  static let lettersWithValue: [Character: String] = [
    "p": "--poll-interval", "P": "--port", "c": "--cert-path", "k": "--key-path", "C": "--checkid",
  ]
  /// The long names of 0.2.0.
  static let names = ["--help"] + letters.values + lettersWithValue.values
}

/// Options with a range of allowed values, which is checked while the command line is read.
extension Option {
  /// An option for a whole number.
  init(
    wrappedValue: Value, name: NameSpecification = .long, help: String,
    in range: ClosedRange<Value>, valueName: String = "number"
  ) where Value: FixedWidthInteger & Sendable {
    self.init(
      wrappedValue: wrappedValue, name: name,
      help: ArgumentHelp("\(help) (default: \(wrappedValue))", valueName: valueName)
    ) { text in try number(text, in: range) }
  }

  /// An option for a whole number without a fixed default; `help` describes the default.
  init(help: String, in range: ClosedRange<Int>) where Value == Int? {
    self.init(help: ArgumentHelp(help, valueName: "number")) { text in
      try number(text, in: range)
    }
  }

  /// An option for a number of seconds; fractions are allowed.
  ///
  /// - Parameters:
  ///   - least: the smallest value; the greatest one is a day.
  ///   - mayBeZero: true if 0 is allowed too.
  init(
    wrappedValue: Duration, name: NameSpecification = .long, help: String,
    from least: Double = 0.05, orZero mayBeZero: Bool = false
  ) where Value == Duration {
    let seconds = wrappedValue.decimalSeconds
    let shown = Int(exactly: seconds).map { "\($0)" } ?? "\(seconds)"
    self.init(
      wrappedValue: wrappedValue, name: name,
      help: ArgumentHelp("\(help) (default: \(shown))", valueName: "seconds")
    ) { text in
      guard let seconds = Double(text),
        (least...86_400).contains(seconds) || (mayBeZero && seconds == 0)
      else {
        let zero = mayBeZero ? "0, or " : ""
        throw ValidationError("not \(zero)a number of seconds from \(least) to 86400")
      }
      return .milliseconds(Int64(seconds * 1000))
    }
  }
}

private func number<Number: FixedWidthInteger>(
  _ text: String, in range: ClosedRange<Number>
) throws -> Number {
  guard let number = Number(text), range.contains(number) else {
    throw ValidationError("not a number from \(range.lowerBound) to \(range.upperBound)")
  }
  return number
}
